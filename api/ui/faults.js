// Groups the conditions of a status into faults, so that a cause and its effects are one entry, and names the worst in a headline.
// It drops no condition. One that it does not know is a fault of its own.
import {words, capitalized} from './dom.js';

const LEVELS = ['critical', 'warning', 'info'];
const NAMES_SHOWN = 3, REASON_LENGTH_MAX = 80;

// The other conditions have names that can be read as they are, such as archiving_fails.
const TITLES = new Map(Object.entries({
  no_leader: () => 'The cluster has no leader',
  maintenance_mode: () => 'The cluster is in maintenance mode',
  cluster_stopped: () => 'The cluster is stopped',
  no_failover_candidate: () => 'No replica could take over',
  dcs_unreachable: who => `${who} cannot reach the DCS`,
  embedded_etcd_unavailable: who => `${who} cannot reach the DCS`,
  cannot_reach_leader: who => `${who} cannot reach the leader`,
  second_primary: who => `Split brain: ${who} runs as a second primary`,
  postgres_down: who => `PostgreSQL is down on ${who}`,
  leader_down: who => `PostgreSQL is down on ${who}`,
  postgres_not_responding: who => `PostgreSQL does not respond on ${who}`,
  leader_hangs: who => `PostgreSQL does not respond on ${who}`,
  member_not_streaming: who => `${who}: not streaming`,
  strict_without_standby: () => 'Commits wait for a standby',
  rule_waits: who => `${who}: the agent waits`,
  ineligible: who => `${who} cannot be promoted`,
}));
const TERMS = new Map(Object.entries({dcs: 'DCS', wal: 'WAL', vip: 'virtual IP', hba: 'pg_hba.conf', tls: 'TLS', citus: 'Citus'}));

const STOPS = ['cluster_stopped', 'member_stopped', 'port_in_use', 'disk_not_mounted', 'start_fails', 'operation_fails', 'diverged'];
const GETS_NO_WAL = ['wal_removed', 'data_damaged', 'restore_command_hangs', 'replication_login_fails', 'replication_hba_missing',
  'wal_senders_exhausted', 'remote_data_replaced', 'foreign_timeline', 'diverged', 'cannot_reach_leader'];
const LACKS_STANDBY = ['no_failover_candidate', 'no_synchronous_standby', 'strict_without_standby', 'leader_awaits_standbys', 'fast_failover_suspended'];
const INELIGIBLE = ['ineligible', 'ineligible_down', 'ineligible_nofailover', 'ineligible_not_synchronous', 'ineligible_lag', 'ineligible_timeline'];

// [effects, their causes with the deepest first, whether the cause may be on another member]
const EFFECTS = [
  [['postgres_down', 'leader_down', 'ineligible_down'], [...STOPS, 'leader_down', 'postgres_down']],
  [['not_streaming', 'member_not_streaming', 'replica_lags'], [...GETS_NO_WAL, 'member_missing', 'not_streaming']],
  [['not_streaming', 'cannot_reach_leader', 'pooler_without_server'], ['no_leader', 'leader_down', 'leader_hangs'], true],
  [LACKS_STANDBY, [...STOPS, ...GETS_NO_WAL, 'postgres_down', 'not_streaming', 'member_not_streaming'], true],
  [[...INELIGIBLE, 'vip_not_served'], ['no_leader']],
  [['postgres_not_responding'], ['leader_hangs']],
  [['failsafe_active'], ['dcs_unreachable', 'embedded_etcd_unavailable']],
  [['connections_nearly_exhausted'], ['clients_refused']],
].map(([effects, causes, anywhere]) => ({effects, causes, anywhere}));

// These follow from a lost node if their field `member` or `slot` names it.
const NAMES_A_LOST_NODE = ['member_missing', 'slot_inactive', 'slot_near_limit', 'cannot_reach_leader', 'cannot_reach_pooler', 'cannot_reach_vip',
  'not_streaming', 'standby_stalled', 'waits_for_last_leader'];

// The same as str_slot_name() of the agent.
const slotOf = name => name.toLowerCase().replace(/[-.]/g, '_')
  .replace(/[^a-z0-9_]/gu, c => `u${String(c.codePointAt(0)).padStart(4, '0')}`).slice(0, 63);

function listed(names) {
  const shown = names.length > NAMES_SHOWN ? [...names.slice(0, NAMES_SHOWN - 1), `${names.length - NAMES_SHOWN + 1} others`] : names;
  return new Intl.ListFormat('en-GB').format(shown);
}

const silentNodes = ({dcs}) => (dcs.nodes ?? []).filter(n => n.responds === false).map(n => n.name ?? n.address);

// A member key outlasts its machine, so a node with a key is down only if its REST API is silent too. An observer
// without the DCS may be the one that is cut off.
function downNodes(status) {
  const isDown = name => status.members.every(m => m.name !== name || m.api_responds === false);
  return status.dcs.reachable ? silentNodes(status).filter(isDown) : [];
}

export function markDown(status) {
  const down = downNodes(status);
  for (const m of status.members) if (down.includes(m.name)) Object.assign(m, {state: 'down', lag_bytes: null});
}

// The DCS cannot tell a lost member from one that was removed on purpose. Only the embedded etcd has a list of its nodes.
function lostNodes(status) {
  const down = downNodes(status), nodes = (status.dcs.nodes ?? []).map(n => slotOf(n.name ?? ''));
  const missing = status.conditions.filter(c => c.name === 'member_missing' && !nodes.includes(c.fields.slot)).map(c => c.fields.slot);
  const subject = names => `${listed(names)} ${names.length > 1 ? 'are' : 'is'}`;
  return [
    {names: down, cause: 'etcd_node_down', title: `${subject(down)} down`},
    {names: missing, cause: 'member_missing', title: `${subject(missing)} down or ${missing.length > 1 ? 'were' : 'was'} removed`},
  ].filter(lost => lost.names.length > 0);
}

function followsFrom({names, cause}, c) {
  if (c.name === 'etcd_node_down') return cause === c.name;
  return LACKS_STANDBY.includes(c.name) ||
    (NAMES_A_LOST_NODE.includes(c.name) && names.some(name => c.fields?.member === name || c.fields?.slot === slotOf(name)));
}

function causeOf(effect, conditions) {
  for (const {causes, anywhere} of EFFECTS.filter(row => row.effects.includes(effect.name))) {
    const near = c => anywhere || c.member === effect.member || (c.member == null && (c.fields?.slot ?? slotOf(effect.member)) === slotOf(effect.member));
    const cause = causes.map(name => conditions.find(c => c.name === name && name !== effect.name && near(c))).find(Boolean);
    if (cause) return cause;
  }
  return null;
}

function titleOf(causes, status) {
  const {name} = causes[0], who = listed([...new Set(causes.map(c => c.member).filter(m => m != null))]);
  const silent = silentNodes(status);
  if (name === 'etcd_node_down' && silent.length > 0) return `The etcd of ${listed(silent)} does not respond`;
  if (TITLES.has(name)) return TITLES.get(name)(who);
  const text = words(name).split(' ').map(word => TERMS.get(word) ?? word).join(' ');
  return who ? `${who}: ${text}` : capitalized(text);
}

// Returns [{title, level, since, causes, effects, lost}], the worst first. Conditions of one name on several members are one fault.
export function faultsOf(status) {
  const lost = lostNodes(status), groups = new Map(lost.map(node => [node, []]));
  for (const c of status.conditions) {
    let root = c;
    for (let steps = 0, next; steps < EFFECTS.length && (next = causeOf(root, status.conditions)); steps++) root = next;
    const key = lost.find(node => followsFrom(node, root)) ?? root.name;
    groups.set(key, [...groups.get(key) ?? [], c]);
  }
  const faults = [...groups].filter(([, all]) => all.length > 0).map(([key, all]) => {
    const name = all.some(c => c.name === (key.cause ?? key)) ? key.cause ?? key : all[0].name;
    const causes = all.filter(c => c.name === name), times = all.filter(c => c.since).map(c => new Date(c.since));
    return {title: key.title ?? titleOf(causes, status), causes, effects: all.filter(c => c.name !== name), lost: lost.includes(key),
      level: LEVELS.find(level => all.some(c => c.level === level)) ?? 'warning', since: times.length > 0 && new Date(Math.min(...times))};
  });
  return faults.sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level));
}

// A condition is reported after a delay, so the level can be worse than that of any fault. One of the answers then has the cause.
function causeInAnswers({health: {level, writes, failover}, settings}) {
  const aboutWrites = level === 'critical' || (writes.ok !== true && !settings.standby_cluster);
  const reason = /^no: (the .*|no .*)/s.exec((aboutWrites ? writes : failover).text)?.[1];
  if (reason?.length <= REASON_LENGTH_MAX) return capitalized(reason);
  if (!aboutWrites) return failover.ok === false ? 'No replica could take over' : 'A failover is in doubt';
  return writes.ok === false ? 'The cluster accepts no writes' : 'Writes are in doubt';
}

export function headlineOf(status, faults) {
  if (status.health.level === 'ok') return 'Healthy';
  const serious = faults.filter(f => f.level !== 'info');
  const first = serious.find(f => f.level === status.health.level) ?? serious.find(f => f.lost);
  const others = serious.length - (first ? 1 : 0);
  return (first?.title ?? causeInAnswers(status)) + (others > 0 ? `, and ${others} more fault${others > 1 ? 's' : ''}` : '');
}
