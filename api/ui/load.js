// The leader's connections, commits a second and size, and the chart of its commits since the page was opened.
import {$, el, show, bytes, duration} from './dom.js';
import {WINDOW_MS, chart, runsOf} from './charts.js';

// A figure may be this old without being marked. The agent reads the size every 30 s, and 300 databases take as long again.
const FRESH_MS = 12000, DATA_FRESH_MS = 120000;
// A rate over a longer span was measured before the page was opened, and would not show when the commits were made.
const CHARTED_SPAN_MS = 15000;

const rates = []; // [end of the span in ms, commits a second, length of the span, leader]

const number = n => n.toLocaleString('en');
const tick = n => n < 10000 ? `${number(n)}/s` : `${n / 1000}k/s`;
const loadOf = ({members, leader}) => members.find(m => m.name === leader)?.load ?? {};

// Several statuses have the same measurement, and the times derived from them differ a little.
export function recordCommits(status) {
  const {commits} = loadOf(status), now = Date.now();
  while (rates.length && rates[0][0] < now - WINDOW_MS) rates.shift();
  if (!Number.isFinite(commits?.per_s) || commits.span_ms > CHARTED_SPAN_MS) return;
  const end = now - commits.age_ms;
  if (end - commits.span_ms / 2 > (rates.at(-1)?.[0] ?? 0)) rates.push([end, commits.per_s, commits.span_ms, status.leader]);
}

function showCommits() {
  if (rates.length === 0) return show($('commits'));
  const peak = Math.max(...rates.map(r => r[1])), unit = 10 ** Math.floor(Math.log10(Math.max(10, peak)));
  // A replica's page can miss one measurement of the leader, which is no interruption.
  const runs = runsOf(rates, (a, b) => a[3] !== b[3] || b[0] - a[0] > 2.5 * b[2]);
  show($('commits'), chart($('commits'), {lines: [runs], top: (Math.floor(peak / unit) + 1) * unit, height: 104, format: tick,
    label: `At most ${number(peak)} commits a second`}));
}

// `describe` returns the value, what follows it, and a note.
function figure(name, title, measured, freshMs, describe) {
  const [value, rest, note] = measured ? describe(measured) : ['unknown'];
  const old = measured?.age_ms > freshMs;
  return el('div', {'data-name': name, class: !measured ? 'unknown' : old && 'old'},
    el('dt', {}, title),
    el('dd', {}, el('strong', {}, value), rest, el('p', {class: 'muted'}, old ? `as of ${duration(measured.age_ms / 1000)} ago` : note)));
}

export function showLoad(status) {
  const {connections, commits, data} = loadOf(status);
  const pooled = status.members.reduce((sum, m) => sum + (m.pooler?.write?.clients ?? 0), 0);
  show($('load-title'), status.leader == null ? 'Load' : `Load on ${status.leader}`);
  show($('load'),
    figure('connections', 'Connections', connections, FRESH_MS,
      c => [number(c.count), ` of ${number(c.limit)}`, pooled > 0 ? `pooler clients: ${number(pooled)}` : 'including the agent’s']),
    figure('commits', 'Commits a second', commits, FRESH_MS, c => [number(c.per_s), null, `average over ${duration(c.span_ms / 1000)}`]),
    figure('data', 'Data', data, DATA_FRESH_MS, d => [`about ${bytes(d.bytes)}`, null, `in ${number(d.databases)} database${d.databases === 1 ? '' : 's'}`]));
  showCommits();
}
