// The parts of the page that are text: health, conditions, members, events and history.
import {$, el, show, bytes, duration, clock, words, leads, levelOf, stateOf} from './dom.js';
import {faultsOf, headlineOf} from './faults.js';

const PROMOTION_SHOWN_MS = 24 * 3600 * 1000;

const button = (action, text) => el('button', {type: 'button', 'data-action': action}, text);
const badge = (level, text) => el('span', {class: `badge ${level}`}, text);
const note = text => el('li', {class: 'muted'}, text);

// The verdict of an answer stands before its colon. Only that is highlighted, because the reason can be long.
function answer(title, {text}, bad) {
  const [, verdict, reason] = /^([^:]{1,40}): (.*)/s.exec(text) ?? [null, text];
  return el('div', {}, el('dt', {}, title), el('dd', {class: bad && 'no'}, verdict), reason && el('dd', {class: 'muted'}, reason));
}

// The agent's reason explains the majority of etcd, which the entry of the lost node does too.
function failoverAnswer({failover}, faults) {
  const down = faults.find(f => f.causes[0].name === 'etcd_node_down' && f.lost);
  return down && failover.text.startsWith('no: a node is down') ? {...failover, text: `no: not while ${down.title}`} : failover;
}

function lastPromotion({history, time}) {
  const h = history.at(-1), age = new Date(time) - new Date(h?.time ?? NaN);
  return h?.new_leader && age < PROMOTION_SHOWN_MS ? `${h.new_leader} was promoted at ${clock(h.time)}, ${duration(age / 1000)} ago.` : '';
}

function showHealth(status, faults) {
  const {health, settings, members, leader} = status;
  $('health').className = `wide ${health.level}`;
  show($('level'), headlineOf(status, faults));
  show($('severity'), health.level !== 'ok' && badge(health.level, health.level));
  show($('promotion'), lastPromotion(status));
  const yesOrNo = (title, a) => a && answer(title, a, a.ok === false || a.ok === null);
  show($('answers'),
    yesOrNo('Accepts writes', health.writes),
    yesOrNo('Survives the loss of the leader', failoverAnswer(health, faults)),
    answer('A failover could lose', health.data_loss, false),
    answer('Nodes that may fail', health.may_fail, !health.may_fail.nodes),
    yesOrNo('A node may be rebooted', health.reboot),
    yesOrNo('Other site', health.other_site));
  show($('cluster-actions'),
    settings.pause ? button('resume', 'Resume…') : button('pause', 'Pause…'),
    leader != null && members.length > 1 && button('switchover', 'Switch over…'));
}

// The messages of conditions of one kind, and each of their hints once.
const described = conditions => [
  ...conditions.map(c => el('p', {}, c.member != null && `${c.member}: `, c.message, ' ', el('span', {class: 'muted'}, c.name))),
  ...[...new Set(conditions.map(c => c.hint).filter(Boolean))].map(hint => el('p', {class: 'hint'}, `Hint: ${hint}`))];

function showFaults({time}, faults) {
  $('conditions-panel').hidden = faults.length === 0;
  show($('conditions'), faults.map(({title, level, since, causes, effects}) => el('li', {'data-name': causes[0].name},
    badge(level, level),
    el('div', {},
      el('div', {class: 'bar'}, el('h3', {}, title), since && el('span', {class: 'muted'}, `since ${clock(since)} (${duration((new Date(time) - since) / 1000)})`)),
      described(causes),
      effects.length > 0 && el('details', {},
        el('summary', {class: 'muted'}, `${effects.length} related condition${effects.length === 1 ? '' : 's'}`), effects.flatMap(c => described([c])))))));
}

function progressOf({progress: p}) {
  if (!p) return null;
  const known = Number.isFinite, measured = known(p.done_bytes) && p.total_bytes > 0;
  const parts = [
    known(p.done_bytes) && bytes(p.done_bytes) + (measured ? ` of ${bytes(p.total_bytes)}` : ''),
    known(p.bytes_per_s) && `${bytes(p.bytes_per_s)}/s`,
    known(p.remaining_s) && `${duration(p.remaining_s)} left`].filter(Boolean);
  const operation = words(p.operation);
  return el('div', {},
    el('progress', {'aria-label': operation, max: measured && p.total_bytes, value: measured && p.done_bytes}),
    el('p', {class: 'muted'}, parts.length ? `${operation}: ${parts.join(', ')}` : String(p.text ?? operation)));
}

// The URL comes from the DCS, so any other scheme, and any login in it, is left out.
function pageOf(member) {
  try {
    const url = new URL('ui', member.api_url);
    const usable = member.agent === 'pgregent' && ['http:', 'https:'].includes(url.protocol);
    return usable ? url.origin + url.pathname : null;
  } catch {
    return null;
  }
}

function actionsOf(member, observer) {
  if (member.name === observer) return [button('restart', 'Restart…'), !leads(member) && button('reinitialize', 'Reinitialize…')];
  const href = pageOf(member);
  return href && el('a', {href, 'aria-label': `Open the page of ${member.name}`}, 'Open its page');
}

function versionOf({server_version: running, installed_server_version: installed}) {
  const text = v => `${Math.floor(v / 10000)}.${v % 10000}`;
  return running && `PostgreSQL ${text(running)}` + (installed && installed !== running ? ` (${text(installed)} installed)` : '');
}

const cell = (label, ...content) => el('td', {'data-label': label}, ...content);
const groupName = group => group === 0 ? '0 (coordinator)' : String(group);

function memberRow(m, status) {
  const tags = Object.entries(m.tags ?? {}).map(([k, v]) => el('span', {class: 'tag'}, `${k}: ${typeof v === 'string' ? v : JSON.stringify(v)}`));
  const own = m.name === status.observer, old = !status.dcs.reachable && !own;
  return el('tr', {'data-name': m.name, class: old && 'old'},
    el('th', {scope: 'row'}, m.name,
      el('p', {class: 'muted'}, [m.address, versionOf(m), own && 'serves this page', m.agent === 'patroni' && 'Patroni'].filter(Boolean).join(' · ')), tags),
    status.citus_group != null && cell('Group', groupName(status.citus_group)),
    cell('Role', words(m.role)),
    cell('State', badge(old ? '' : levelOf(m), (old ? 'last seen ' : '') + stateOf(m)), progressOf(m),
      m.failover_obstacle && el('p', {class: 'muted'}, m.failover_obstacle.message)),
    cell('Timeline', m.timeline ?? '–'),
    cell('LSN', m.lsn ?? '–'),
    cell('Lag', bytes(m.lag_bytes)),
    el('td', {}, el('div', {class: 'actions'}, actionsOf(m, status.observer))));
}

// A witness has no member key, and that of a node that is down has expired.
function otherNodeRows(status) {
  const isOther = n => n.name ? !status.members.some(m => m.name === n.name) : n.responds === false;
  const state = n => n.responds === false ? badge('critical', 'down')
    : n.responds && n.witness ? badge('ok', 'running') : badge('warning', n.responds ? 'no member key' : 'unknown');
  return (status.dcs.nodes ?? []).filter(isOther).map(n => el('tr', {'data-name': n.name ?? n.address},
    el('th', {scope: 'row'}, n.name ?? n.address, el('p', {class: 'muted'}, n.name ? n.address : '')),
    status.citus_group != null && cell('Group', '–'),
    cell('Role', n.witness ? 'witness' : '–'),
    cell('State', state(n)),
    cell('Timeline', '–'), cell('LSN', '–'), cell('Lag', '–'), el('td', {})));
}

function showGroups({citus_group: own, citus_groups: groups = []}) {
  $('group-column').hidden = own == null;
  $('groups-panel').hidden = groups.length === 0;
  show($('groups').tBodies[0], groups.flatMap(({group, members}) => members.map(m => el('tr', {'data-name': m.name},
    el('th', {scope: 'row'}, m.name),
    cell('Group', groupName(group)),
    cell('Role', words(m.role)),
    cell('State', m.state),
    cell('Timeline', m.timeline ?? '–'),
    el('td', {}, el('div', {class: 'actions'}, actionsOf(m, null)))))));
}

// PostgreSQL writes these words for every promotion, and readers mistake them for its cause.
const reasonOf = h => (h.reason ?? '').replace(/^no recovery target specified(; |$)/, '');

function showHistory({history}) {
  $('history-panel').hidden = history.length === 0;
  const rows = history.map(h => el('li', {},
    el('time', {}, clock(h.time)),
    el('div', {},
      el('p', {}, el('strong', {}, `Timeline ${h.timeline + 1}`), h.new_leader ? `: ${h.new_leader} was promoted` : null),
      el('p', {class: 'muted'}, `Timeline ${h.timeline} ended at ${h.lsn ?? 'an unknown LSN'}`, reasonOf(h) && `: ${reasonOf(h)}`))));
  show($('history'), rows.reverse());
}

export function showEvents(rows) {
  const label = e => e.kind === 'ended' ? badge('ok', 'resolved') : e.level !== 'info' && badge(e.level, e.level);
  show($('events'), rows.length === 0 ? note('No event is recorded.') : rows.map(e => el('li', {'data-name': e.name},
    el('time', {}, clock(e.time)), el('p', {}, label(e), ' ', e.message))));
}

export function showPanels(status) {
  show($('scope'), status.citus_group == null ? status.scope : `${status.scope}, Citus group ${status.citus_group}`);
  show($('observer'), `As seen by ${status.observer} at ${clock(status.time)}`);
  show($('events-title'), `Recent events on ${status.observer}`);
  const faults = faultsOf(status);
  showHealth(status, faults);
  showFaults(status, faults);
  show($('members').tBodies[0], [...status.members.map(m => memberRow(m, status)), ...otherNodeRows(status)]);
  showGroups(status);
  showHistory(status);
}
