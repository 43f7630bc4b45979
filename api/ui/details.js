// One card for each member, with the facts that `pgregentctl status` prints below its table.
import {$, el, show, bytes, duration, leads, facts} from './dom.js';

const SLOTS_SHOWN = 10;
const SUBSCRIPTIONS_SHOWN = 10;
const LAG_FRESH_MS = 5000;

const shortLease = ({fast_failover: f}) => f?.active && `fast_failover after ${f.lease_ms} ms, voted by ${f.voters.join(' and ')}`;

const lease = (m, {settings}) => Number.isFinite(m.lease_left_ms) &&
  [`${duration(m.lease_left_ms / 1000)} left of ${duration((m.fast_failover?.dcs_lease_ms ?? settings.ttl_ms) / 1000)}`, shortLease(m)];

const dcs = ({dcs: d}) => d && (d.reachable === false ? 'does not respond' : Number.isFinite(d.latency_ms) && `responds in ${d.latency_ms} ms`);

const disk = ({disk: d}) => d?.wal_total_bytes > 0 && `${bytes(d.wal_free_bytes)} (${Math.floor(100 * d.wal_free_bytes / d.wal_total_bytes)}%)`;

function slots(m) {
  if (!leads(m)) return null;
  const all = [...m.slots ?? []].sort((a, b) => (b.retained_bytes ?? 0) - (a.retained_bytes ?? 0));
  const state = s => s.invalid ? 'invalid' : s.active ? 'active' : 'inactive';
  return [...all.slice(0, SLOTS_SHOWN).map(s => `${s.name} (${s.type}, ${state(s)}) retains ${bytes(s.retained_bytes)}`),
    all.length > SLOTS_SHOWN && `and ${all.length - SLOTS_SHOWN} more`];
}

function subscription(s) {
  const tables = s.tables_ready < s.tables ? `, ${s.tables_ready} of ${s.tables} tables done` : '';
  const lag = Number.isFinite(s.lag_bytes) ? `, lag ${bytes(s.lag_bytes)}` : s.enabled ? ', lag unknown' : '';
  const age = s.lag_age_ms > LAG_FRESH_MS ? ` ${duration(s.lag_age_ms / 1000)} ago` : '';
  return `${s.name} in database ${s.database}: ${s.state}${tables}${lag}${age}${s.reason ? `: ${s.reason}` : ''}`;
}

function subscriptions(m) {
  const all = [...m.subscriptions ?? []].sort((a, b) => (b.state === 'stuck') - (a.state === 'stuck'));
  return [...all.slice(0, SUBSCRIPTIONS_SHOWN).map(subscription), all.length > SUBSCRIPTIONS_SHOWN && `and ${all.length - SUBSCRIPTIONS_SHOWN} more`];
}

const pool = kind => ({pooler}) => {
  const p = pooler?.[kind];
  return p && [`${p.port}, ${p.state === 'running' && p.leads_to ? `to ${p.leads_to}` : p.state}`, p.clients > 0 && `clients: ${p.clients}, waiting: ${p.waiting}`];
};

const vip = ({vip: v}) => v?.held && `${v.address} (${v.interface})`;

const ROWS = [['DCS', dcs], ['Free for WAL', disk], ['Write port', pool('write')], ['Read port', pool('read')], ['Virtual IP', vip], ['Lease', lease],
  ['Slots', slots], ['Subscribes', subscriptions]];

export function showDetails(status) {
  const cards = status.members.flatMap(m => {
    const rows = facts(ROWS.map(([title, of]) => [title, of(m, status)]));
    return rows ? [el('div', {'data-name': m.name}, el('h3', {}, m.name), rows)] : [];
  });
  $('details-panel').hidden = cards.length === 0;
  show($('details'), cards);
}
