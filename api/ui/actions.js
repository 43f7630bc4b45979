// The commands. Each is a request to an ordinary REST route, sent only from the confirmation dialog.
import {$, el, show, leads} from './dom.js';
import {loginHeaders, obstacle, refreshAccess} from './login.js';

const dialog = document.querySelector('dialog');
let status;  // null while the page is not live
let current; // the open dialog: its command, and the status that its text was made from

const COMMANDS = {
  switchover: (s, candidate) => ({
    title: `Switch over from ${s.leader}?`, verb: 'Switch over', method: 'POST', path: 'switchover', body: {leader: s.leader, candidate},
    effect: `PostgreSQL on ${s.leader} shuts down, which closes all its connections. ${candidate} becomes the leader, and ${s.leader} ` +
      'returns as a replica. ' + (s.members.some(m => m.pooler?.write)
      ? 'Clients of the pooler wait for the new leader, and other writes fail until it is ready.' : 'Writes fail until the new leader is ready.')}),
  pause: s => ({
    title: `Pause ${s.scope}?`, verb: 'Pause', method: 'PATCH', path: 'config', body: {pause: true}, done: 'Maintenance mode is on.',
    effect: 'The whole cluster enters maintenance mode. PostgreSQL keeps running, but there is no automatic failover, and a ' +
      'stopped PostgreSQL is not started, until you resume.'}),
  resume: s => ({
    title: `Resume ${s.scope}?`, verb: 'Resume', method: 'PATCH', path: 'config', body: {pause: null}, done: 'Maintenance mode is off.',
    effect: 'The whole cluster leaves maintenance mode. The agents start any stopped PostgreSQL, and fail over if there is no leader.'}),
  restart: s => {
    // With `role` the server refuses if the member's role is no longer the one that the text names.
    const own = s.members.find(m => m.name === s.observer);
    const role = own.accepts_writes ? 'primary' : !leads(own) && own.state === 'streaming' ? 'replica' : undefined;
    return {
      title: `Restart PostgreSQL on ${s.observer}?`, verb: 'Restart', method: 'POST', path: 'restart', body: {role}, danger: true,
      effect: `All connections to ${s.observer} are closed. ` + (leads(own)
        ? 'It is the leader, so the cluster accepts no writes until PostgreSQL has started again.'
        : 'It serves no reads and acknowledges no commits until PostgreSQL has started again.')};
  },
  reinitialize: s => ({
    title: `Reinitialize ${s.observer}?`, verb: 'Delete and clone', method: 'POST', path: 'reinitialize', body: {}, danger: true,
    effect: `PostgreSQL on ${s.observer} is stopped, and its data directory is deleted and cloned again. Data that exists only on ` +
      `${s.observer} is lost. This cannot be undone.`}),
};

export function setStatus(next) {
  status = next;
  for (const button of document.querySelectorAll('[data-action]')) {
    button.setAttribute('aria-disabled', !status);
    button.title = status ? '' : 'Commands are off until the page is live again.';
  }
}

function showResult(level, text) {
  $('result').className = level;
  show($('result'), text);
}

function describe() {
  const command = current.command = COMMANDS[current.name](current.status, $('candidate').value);
  show($('dialog-title'), command.title);
  show($('effect'), command.effect);
  show($('confirm'), command.verb);
  $('confirm').className = command.danger ? 'danger' : 'primary';
}

// A command that is sure to be refused is not offered.
function showObstacle(mine) {
  if (current !== mine || mine.sent || mine.tried) return;
  const found = obstacle();
  $('confirm').hidden = Boolean(found?.final);
  showResult(found?.final ? 'warning' : '', found?.final ? found.text : '');
}

function open(name) {
  const mine = current = {name, status};
  const others = status.members.filter(m => m.name !== status.leader);
  $('candidate').replaceChildren(...others.map(m =>
    el('option', {value: m.name, selected: m.name === status.health.failover.candidate}, m.name)));
  $('choice').hidden = name !== 'switchover';
  $('candidate').disabled = false;
  if (!obstacle()) $('login').hidden = true;
  show($('cancel'), 'Cancel');
  showObstacle(mine);
  refreshAccess().then(() => showObstacle(mine));
  describe();
  dialog.showModal();
  $('cancel').focus();
}

async function send({method, path, body}) {
  const headers = {'Content-Type': 'application/json', ...loginHeaders()};
  if ($('user').value) {
    const login = new TextEncoder().encode(`${$('user').value}:${$('password').value}`);
    headers.Authorization = `Basic ${btoa(String.fromCharCode(...login))}`;
  }
  try {
    const response = await fetch(path, {method, headers, body: JSON.stringify(body)});
    const text = await response.text();
    // Some errors come as a small HTML page, of which only the explanation is shown.
    return {code: response.status, text: /Error code explanation: \d+ - (.*)<\/p>/.exec(text)?.[1] ?? text};
  } catch {
    return {code: 0, text: 'The connection was lost, so the outcome is unknown. Check the state before you try again.'};
  }
}

async function submit(event) {
  event.preventDefault();
  const mine = current;
  if (!mine || mine.sent || $('confirm').hidden) return;
  mine.tried = mine.sent = $('confirm').hidden = $('candidate').disabled = true;
  show($('cancel'), 'Close');
  $('cancel').focus();
  showResult('', 'In progress. Closing this dialog does not cancel the operation.');
  const {code, text} = await send(mine.command);
  if (code === 401 || code === 403) await refreshAccess();
  if (current !== mine) return;
  if (code === 401) {
    showResult('critical', $('user').value ? '401: the user name or password is wrong.' :
      `401: this command needs a login. Enter that of restapi.authentication, or run "pgregentctl ui" on ${mine.status.observer}.`);
    mine.sent = $('confirm').hidden = $('candidate').disabled = $('login').hidden = false;
    show($('cancel'), 'Cancel');
    $('user').focus();
  } else if (code >= 200 && code < 300) {
    showResult('ok', mine.command.done ?? text);
  } else if (code === 403 && obstacle()?.final) {
    showResult('critical', `403: ${obstacle().text}`);
  } else {
    showResult('critical', code ? `${code}: ${text}` : text);
  }
}

document.addEventListener('click', event => {
  const name = event.target.closest('[data-action]')?.dataset.action;
  if (name && status) open(name);
});
$('candidate').addEventListener('change', describe);
$('cancel').addEventListener('click', () => dialog.close());
dialog.querySelector('form').addEventListener('submit', submit);
dialog.addEventListener('close', () => {
  if (dialog.open) return; // The event is queued, so the next dialog may be open already.
  current = null;
  $('password').value = '';
});
