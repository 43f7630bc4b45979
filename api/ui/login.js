// The login by a link of `pgregentctl ui`, and the reason why the buttons cannot work without one.
import {$, show, clock} from './dom.js';

// A proxy may serve several members below different prefixes of one origin.
const KEY = `pgregent-login ${location.pathname}`;
const REQUEST_MS = 8000;

let secret = null;
let access = {}; // the last response of GET /pgregent/login
let member = 'this node', ended = false, expiry, onChange;

// A browser may forbid storage. The login then lasts until the page is closed.
function keep(next) {
  secret = next;
  try {
    if (next) localStorage.setItem(KEY, next); else localStorage.removeItem(KEY);
  } catch {}
}

function load() {
  try {
    secret = localStorage.getItem(KEY);
  } catch {}
}

export const loginHeaders = (value = secret) => ({'X-Requested-With': 'pgregent-ui', ...value && {'Pgregent-Login': value}});

async function call(method, value) {
  try {
    const response = await fetch('pgregent/login', {method, headers: loginHeaders(value), signal: AbortSignal.timeout(REQUEST_MS)});
    const isJson = response.headers.get('Content-Type') === 'application/json';
    return {ok: response.ok, ...isJson ? await response.json() : {error: await response.text()}};
  } catch {
    return {ok: false, error: 'the agent did not respond'};
  }
}

// Why a command would be refused and what to do, and whether the dialog's password cannot help; null if nothing is missing.
export function obstacle() {
  const link = `run "pgregentctl ui" on ${member} and open the link that it prints.`;
  const why = ended ? 'The login has ended.' : 'This browser is not logged in.';
  switch (access.lacks) {
    case 'address': return {final: true, text: `The REST API of ${member} accepts no commands from ${access.address}. Add that address to ` +
      `restapi.allowlist in the configuration file of ${member} and reload it, or use pgregentctl on a node.`};
    case 'certificate': return {final: true, text: `${why} To use the buttons, ${link}`};
    case 'password': return {final: false, text: `${why} Each command asks for the password of the REST API, unless you ${link}`};
    default: return null;
  }
}

function showAccess() {
  const text = obstacle()?.text ?? (access.until ? `Logged in until ${clock(access.until)}.` : '');
  show($('access-text'), text);
  $('logout').hidden = !access.until;
  $('access').hidden = !text;
  $('access').classList.toggle('lacks', Boolean(obstacle()));
}

export function setMember(name) {
  member = name;
  showAccess();
}

export async function refreshAccess() {
  const sent = secret, next = await call('GET');
  if (!next.ok || sent !== secret) return;
  access = next;
  clearTimeout(expiry);
  if (next.expires_in_s != null) {
    ended = false;
    access.until = Date.now() + next.expires_in_s * 1000;
    expiry = setTimeout(refreshAccess, next.expires_in_s * 1000);
  } else if (secret) {
    ended = true;
    keep(null);
  }
  showAccess();
}

// The link's secret is in the fragment, which a browser puts into no request and no Referer.
async function useLink() {
  const link = /^#login=(.*)/.exec(location.hash)?.[1];
  if (link === undefined) return;
  history.replaceState(null, '', location.pathname + location.search);
  const {ok, session, error} = await call('POST', link);
  if (ok) keep(session);
  show($('login-error'), ok ? '' : `Could not log in with this link: ${error}.`);
  $('login-error').hidden = ok;
}

// `changed` opens the stream with the current login.
export async function startLogin(changed) {
  onChange = changed;
  load();
  await useLink();
  onChange();
}

addEventListener('hashchange', () => useLink().then(onChange));
addEventListener('storage', event => {
  if (event.key !== KEY) return;
  load();
  onChange();
});
$('logout').addEventListener('click', async () => {
  const {ok, error} = await call('DELETE');
  show($('login-error'), ok ? '' : `Could not log out: ${error}.`);
  $('login-error').hidden = ok;
  onChange();
});
