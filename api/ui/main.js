// Reads the event stream, and marks the page when its data is not current.
import {$, show, clock} from './dom.js';
import {showPanels, showEvents} from './panels.js';
import {markDown} from './faults.js';
import {recordCommits, showLoad} from './load.js';
import {showDetails} from './details.js';
import {showConnect} from './connect.js';
import {showBackups} from './backups.js';
import {recordLag, showLag, showTopology} from './charts.js';
import {setStatus} from './actions.js';
import {loginHeaders, refreshAccess, setMember, startLogin} from './login.js';
import {openStream} from './stream.js';

const SILENCE_MS = 8000; // The server sends a message at least every 3 s.
const RETRY_MS = 2000;
const EVENTS_MAX = 100;

const events = new Map();
let source, status, heardAt, retry, eventsFrame;

// `lost` says why no current status is available.
function showFreshness(lost) {
  const noDcs = status && !status.dcs.reachable;
  let text = '';
  if (lost) {
    text = status ? `${lost} This page shows the state of ${clock(status.time)}, which may be out of date.` : lost;
  } else if (noDcs) {
    text = `${status.observer} cannot reach the DCS. Only its own state is current; the other members are shown as last seen.`;
  }
  show($('stale'), text);
  $('stale').hidden = !text;
  show($('live'), lost ? 'Not live' : noDcs ? 'Partly stale' : 'Live');
  $('live').className = `badge ${lost ? 'critical' : noDcs ? 'warning' : 'ok'}`;
  document.body.classList.toggle('lost', Boolean(lost));
  if (status) document.title = `${status.scope}: ${lost ? 'not live' : status.health.level} – pgregent`;
  setStatus(lost ? null : status);
}

function showCharts() {
  if (!status) return;
  showTopology(status);
  showLoad(status);
  showLag(status);
}

function onStatus(next) {
  status = next;
  status.members.sort((a, b) => a.name.localeCompare(b.name, 'en', {numeric: true}));
  document.querySelector('main').hidden = false;
  setMember(status.observer);
  markDown(status);
  recordLag(status);
  recordCommits(status);
  showPanels(status);
  showConnect(status);
  showBackups(status);
  showDetails(status);
  showCharts();
  showFreshness();
}

// A new connection repeats the stored events, so they are kept by ID.
function onEvent(row, id) {
  events.set(Number(id), row);
  cancelAnimationFrame(eventsFrame);
  eventsFrame = requestAnimationFrame(() => {
    const ids = [...events.keys()].sort((a, b) => b - a);
    ids.splice(EVENTS_MAX).forEach(old => events.delete(old));
    showEvents(ids.map(key => events.get(key)));
  });
}

function disconnect() {
  clearTimeout(retry);
  source?.close();
  source = null;
}

function onLost() {
  disconnect();
  showFreshness('The connection to the agent is lost; trying again.');
  retry = setTimeout(connect, RETRY_MS);
}

function onMessage({event, id, data}) {
  heardAt = performance.now();
  if (event === 'status') onStatus(JSON.parse(data));
  else if (event === 'event') onEvent(JSON.parse(data), id);
  else if (event === 'unavailable') showFreshness(`No current status: ${JSON.parse(data).error}.`);
}

function connect() {
  disconnect();
  heardAt = performance.now();
  source = openStream('pgregent/stream', loginHeaders(), onMessage, onLost);
  refreshAccess();
}

setInterval(() => {
  if (source && performance.now() - heardAt > SILENCE_MS) onLost();
}, 1000);

// A browser allows six connections to a server, so hidden tabs give theirs up.
document.addEventListener('visibilitychange', () => {
  if (document.hidden) {
    disconnect();
    showFreshness('Updates pause while this tab is hidden.');
  } else {
    connect();
  }
});
addEventListener('resize', showCharts);
showEvents([]);
startLogin(() => document.hidden || connect());
