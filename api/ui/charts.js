// The pictures: the replication topology, and charts of the time since the page was opened.
import {$, el, svg, show, bytes, duration, words, leads, levelOf, stateOf} from './dom.js';

const BOX_HEIGHT = 48, ROW = 58, COMPACT_HEIGHT = 26, COMPACT_ROW = 32, COMPACT_FROM = 9;
const GAP_MS = 5000, LINES_MAX = 6, LAG_SHOWN_BYTES = 1024 * 1024;
export const WINDOW_MS = 15 * 60 * 1000;

const cut = (text, length) => text.length > length ? `${text.slice(0, Math.max(1, length - 1))}…` : text;

// Depth first, the leader's tree first. Members that replicate from each other in a circle come last.
function tree(members) {
  const names = new Set(members.map(m => m.name)), nodes = new Map();
  // A replica that is down or hangs reports no upstream, and is drawn below the one that it should have.
  const upstream = m => m.upstream ?? (names.has(m.tags?.replicatefrom) ? m.tags.replicatefrom : members.find(leads)?.name);
  const visit = (member, parent) => {
    if (nodes.has(member.name)) return;
    const node = {member, parent, depth: parent ? parent.depth + 1 : 0, children: []};
    nodes.set(member.name, node);
    parent?.children.push(node);
    members.filter(m => upstream(m) === member.name && !leads(m)).forEach(m => visit(m, node));
  };
  [...members.filter(leads), ...members.filter(m => !names.has(upstream(m))), ...members].forEach(m => visit(m, null));
  return [...nodes.values()];
}

// One column for each level of a cascade. A member is in the middle of those that stream from it.
function placeInColumns(nodes, width, levels) {
  const gap = 40, w = Math.min(230, (width - gap * (levels - 1)) / levels);
  const step = levels > 1 ? Math.min(w + 90, (width - w) / (levels - 1)) : 0;
  const left = (width - w - step * (levels - 1)) / 2;
  let rows = 0;
  for (const n of nodes) Object.assign(n, {w, h: BOX_HEIGHT, x: left + n.depth * step, y: n.children.length ? 0 : rows++ * ROW});
  for (const n of [...nodes].reverse()) if (n.children.length) n.y = (n.children[0].y + n.children.at(-1).y) / 2;
  return ({parent: p, x, y, h}) => {
    const middle = (p.x + p.w + x) / 2;
    return `M${p.x + p.w} ${p.y + h / 2}C${middle} ${p.y + h / 2} ${middle} ${y + h / 2} ${x} ${y + h / 2}`;
  };
}

// An indented list, for narrow screens, long cascades and many members.
function placeInList(nodes, width, levels, compact) {
  const indent = Math.min(28, width / 3 / levels);
  nodes.forEach((n, i) => Object.assign(n, {
    x: n.depth * indent, y: i * (compact ? COMPACT_ROW : ROW), w: width - n.depth * indent, h: compact ? COMPACT_HEIGHT : BOX_HEIGHT}));
  return ({parent: p, x, y, h}) => `M${p.x + indent / 2} ${p.y + h}V${y + h / 2}H${x}`;
}

function box({member: m, x, y, w, h}, old) {
  const state = old ? 'last seen' : stateOf(m) === 'streaming' && m.lag_bytes != null ? `lag ${bytes(m.lag_bytes)}` : stateOf(m);
  const detail = `${words(m.role)} · ${state}`, room = w - 36, compact = h === COMPACT_HEIGHT;
  const short = compact && m.role === 'replica' ? state : detail;
  return svg('g', {class: `node ${leads(m) ? 'leader' : ''} ${old ? 'old' : levelOf(m)}`, transform: `translate(${x} ${y})`},
    svg('title', {}, `${m.name}: ${detail}`),
    svg('rect', {width: w, height: h, rx: 7}),
    svg('circle', {cx: 15, cy: compact ? 13 : 16, r: 4.5}),
    svg('text', {x: 27, y: compact ? 18 : 21, class: 'name'}, cut(m.name, Math.floor((compact ? room - short.length * 6.5 : room) / 8.5))),
    compact ? svg('text', {x: w - 8, y: 17, 'text-anchor': 'end'}, short) : svg('text', {x: 11, y: 38}, cut(detail, Math.floor((w - 16) / 6.2))));
}

// The member key of a data node that is down has expired.
const downNodes = ({members, dcs}) => (dcs.nodes ?? [])
  .filter(n => n.responds === false && !n.witness && !members.some(m => m.name === n.name))
  .map(n => ({name: n.name ?? n.address, role: 'node', state: 'down'}));

export function showTopology({members, dcs, observer}) {
  const nodes = tree([...members, ...downNodes({members, dcs})]), width = Math.max(200, $('topology').clientWidth - 4);
  const levels = Math.max(0, ...nodes.map(n => n.depth)) + 1, compact = nodes.length >= COMPACT_FROM;
  const edge = !compact && levels * 190 - 40 <= width ? placeInColumns(nodes, width, levels) : placeInList(nodes, width, levels, compact);
  const height = Math.max(0, ...nodes.map(n => n.y + n.h)), old = m => !dcs.reachable && m.name !== observer;
  const label = nodes.map(n => n.parent ? `${n.member.name} follows ${n.parent.member.name}` : `${n.member.name}: ${words(n.member.role)}`);
  show($('topology'), svg('svg', {width: width + 2, height: height + 2, viewBox: `-1 -1 ${width + 2} ${height + 2}`, role: 'img', 'aria-label': label.join('; ')},
    nodes.filter(n => n.parent).map(n => svg('path', {d: edge(n), class: stateOf(n.member) === 'streaming' && !old(n.member) ? 'edge' : 'edge broken'})),
    nodes.map(n => box(n, old(n.member)))));
}

const samples = new Map(); // member name -> [[time in ms, bytes], ...]

export function recordLag({members, dcs}) {
  const now = Date.now();
  for (const m of members) {
    if (!dcs.reachable || !Number.isFinite(m.lag_bytes)) continue;
    if (!samples.has(m.name)) samples.set(m.name, []);
    samples.get(m.name).push([now, m.lag_bytes]);
  }
  for (const [name, points] of samples) {
    while (points.length && points[0][0] < now - WINDOW_MS) points.shift();
    if (!points.length) samples.delete(name);
  }
}

// Each line is a list of runs of [time in ms, value]. It is interrupted between two runs, where the page had no data.
export function chart(parent, {lines, top, height, format, label}) {
  const now = Date.now(), span = Math.max(60000, Math.ceil((now - Math.min(...lines.map(runs => runs[0][0][0]))) / 60000) * 60000);
  const width = Math.max(200, parent.clientWidth), left = 56, right = width - 6, upper = 8, lower = height - 22;
  const x = t => (right - (now - t) / span * (right - left)).toFixed(1), y = n => (lower - n / top * (lower - upper)).toFixed(1);
  const path = runs => runs.flatMap(run => run.map(([t, n], i) => i ? `L${x(t)} ${y(n)}` : `M${x(t)} ${y(n)}h0`)).join('');
  return svg('svg', {width, height, role: 'img', 'aria-label': `${label} in the last ${duration(span / 1000)}`},
    [0, top / 2, top].flatMap(n => [
      svg('path', {class: 'grid', d: `M${left} ${y(n)}H${right}`}),
      svg('text', {x: left - 8, y: y(n), dy: 4, 'text-anchor': 'end'}, n ? format(n) : '0')]),
    svg('text', {x: left, y: lower + 18}, `${duration(span / 1000)} ago`),
    svg('text', {x: right, y: lower + 18, 'text-anchor': 'end'}, 'now'),
    lines.map((runs, i) => svg('path', {class: `line series${i}`, d: path(runs)})));
}

// Begins a new run at each point for which breaks(previous, point) is true.
export function runsOf(points, breaks) {
  const runs = [];
  points.forEach((point, i) => i && !breaks(points[i - 1], point) ? runs.at(-1).push(point) : runs.push([point]));
  return runs;
}

// A small lag is normal, and the table of members shows it.
export function showLag({members}) {
  const all = members.filter(m => samples.has(m.name))
    .map(member => ({member, points: samples.get(member.name), peak: Math.max(...samples.get(member.name).map(p => p[1]))}));
  $('lag-panel').hidden = !all.some(line => line.peak >= LAG_SHOWN_BYTES);
  if ($('lag-panel').hidden) return;
  const worst = [...all].sort((a, b) => b.peak - a.peak).slice(0, LINES_MAX), lines = all.filter(line => worst.includes(line));
  show($('lag'),
    chart($('lag'), {lines: lines.map(l => runsOf(l.points, (a, b) => b[0] - a[0] >= GAP_MS)), top: 2 ** Math.ceil(Math.log2(worst[0].peak)),
      height: 160, format: bytes, label: `A lag of at most ${bytes(worst[0].peak)}`}),
    el('ul', {class: 'legend'}, lines.map((l, i) => el('li', {class: `series${i}`}, `${l.member.name}: ${bytes(l.member.lag_bytes)}`))),
    all.length > lines.length && el('p', {class: 'muted'}, `The ${lines.length} of ${all.length} replicas with the highest lag.`));
}
