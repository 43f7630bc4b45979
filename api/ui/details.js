// The lines that `pgregentctl status` prints below its table. They are listed by member, the leader first.
import {$, el, show, bytes, duration, clock, leads} from './dom.js';

const SLOTS_SHOWN = 10;

const shortLease = ({fast_failover: f}) => f?.active ? `; fast_failover after ${f.lease_ms} ms, voted by ${f.voters.join(' and ')}` : '';

const lease = (m, {settings}) => Number.isFinite(m.lease_left_ms) &&
  `${duration(m.lease_left_ms / 1000)} left of ${duration(settings.ttl_ms / 1000)}${shortLease(m)}`;

const dcs = ({dcs: d}) => d && (d.reachable === false ? 'does not respond' : Number.isFinite(d.latency_ms) && `responds in ${d.latency_ms} ms`);

const disk = ({disk: d}) => d?.wal_total_bytes > 0 && `${bytes(d.wal_free_bytes)} (${Math.floor(100 * d.wal_free_bytes / d.wal_total_bytes)}%)`;

function archive(m) {
  const a = m.archive;
  if (!a || !leads(m)) return null;
  if (a.mode === 'off') return 'off';
  return `${a.last_time ? `last file ${a.last_wal} at ${clock(a.last_time)}` : 'no file archived yet'}, ${a.waiting ?? 0} waiting`;
}

const verification = ({verification: v, ...m}) => v && leads(m) &&
  (v.last_success ? `a restore last succeeded at ${clock(v.last_success)} (backup ${v.backup} on ${v.member})` : 'no backup has been verified by a restore yet') +
  (v.running_on ? `; a verification runs on ${v.running_on}` : '');

function slots(m) {
  if (!leads(m)) return null;
  const all = [...m.slots ?? []].sort((a, b) => (b.retained_bytes ?? 0) - (a.retained_bytes ?? 0));
  const state = s => s.invalid ? 'invalid' : s.active ? 'active' : 'inactive';
  return [...all.slice(0, SLOTS_SHOWN).map(s => `${s.name} (${s.type}, ${state(s)}) retains ${bytes(s.retained_bytes)}`),
    all.length > SLOTS_SHOWN && `and ${all.length - SLOTS_SHOWN} more`];
}

const pools = ({pooler}) => ['write', 'read'].filter(kind => pooler?.[kind]).map(kind => {
  const p = pooler[kind], state = p.state === 'running' && p.leads_to ? `to ${p.leads_to}` : p.state;
  return `${kind} port ${p.port} ${state}${p.clients > 0 ? ` (clients: ${p.clients}, waiting: ${p.waiting})` : ''}`;
});

const vip = ({vip: v}) => v?.held && `${v.address} (${v.interface})`;

const ROWS = [['Lease', lease], ['DCS', dcs], ['Free for WAL', disk], ['Archive', archive], ['Verified', verification], ['Slots', slots], ['Pooler', pools],
  ['Virtual IP', vip]];

// All members report the same strings.
function connectionRows(members) {
  const strings = members.find(m => m.connection)?.connection.strings ?? [];
  return strings.filter(s => s.string).map(s => [`Connect: ${s.driver}`, [s.string, `${s.note}${s.tested ? '' : ' Not tested with this driver.'}`]]);
}

export function showDetails(status) {
  const members = [...status.members.filter(leads), ...status.members.filter(m => !leads(m))];
  const linesOf = of => members.flatMap(m => [of(m, status)].flat().filter(Boolean).map(line => `${m.name}: ${line}`));
  const rows = ROWS.map(([title, of]) => [title, linesOf(of)]).filter(([, lines]) => lines.length > 0).concat(connectionRows(members));
  $('details-panel').hidden = rows.length === 0;
  show($('details'), rows.map(([title, lines]) => el('div', {}, el('dt', {}, title), lines.map(line => el('dd', {}, line)))));
}
