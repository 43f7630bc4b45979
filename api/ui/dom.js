// Builds and updates elements, and formats values. Data enters the page only as text nodes.

export const $ = id => document.getElementById(id);

function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value != null && value !== false) node.setAttribute(name, value);
  }
  for (const child of children.flat()) {
    if (child != null && child !== false) node.append(child);
  }
  return node;
}

export const el = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);

// Existing nodes are kept, so that an update takes away neither the focus nor a selection.
export function show(parent, ...children) {
  const wanted = children.flat().filter(c => c != null && c !== false).map(c => c instanceof Node ? c : new Text(c));
  wanted.forEach((node, i) => {
    const old = parent.childNodes[i];
    if (!old) {
      parent.append(node);
    } else if (old.nodeName !== node.nodeName || old.dataset?.action !== node.dataset?.action) {
      old.replaceWith(node);
    } else if (old instanceof Text) {
      if (old.data !== node.data) old.textContent = node.data;
    } else if (!old.isEqualNode(node)) {
      // The reader has set `open`, by unfolding a <details>.
      for (const name of old.getAttributeNames()) if (!node.hasAttribute(name) && name !== 'open') old.removeAttribute(name);
      for (const {name, value} of node.attributes) old.setAttribute(name, value);
      show(old, [...node.childNodes]);
    }
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// Takes pairs of a title and one or more lines, and leaves out those without a line. Returns null if none is left.
export function facts(pairs) {
  const rows = pairs.map(([title, lines]) => [title, [lines].flat().filter(Boolean)]).filter(([, lines]) => lines.length > 0);
  return rows.length === 0 ? null : el('dl', {class: 'facts'}, rows.flatMap(([title, lines]) => [el('dt', {}, title), ...lines.map(line => el('dd', {}, line))]));
}

export function bytes(n) {
  if (!Number.isFinite(n)) return '–';
  const units = ['bytes', 'kB', 'MB', 'GB', 'TB'];
  let unit = 0;
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return `${n < 10 ? Math.floor(n * 10) / 10 : Math.floor(n)} ${units[unit]}`;
}

export function duration(seconds) {
  const s = Math.max(0, Math.round(seconds));
  if (s < 120) return `${s} s`;
  if (s < 7200) return `${Math.floor(s / 60)} min`;
  return s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} days`;
}

// The browser's time zone; the date is left out for today.
export function clock(time) {
  const t = new Date(time ?? NaN);
  if (isNaN(t)) return 'unknown time';
  const two = n => String(n).padStart(2, '0');
  const date = t.toDateString() === new Date().toDateString() ? '' : `${t.getFullYear()}-${two(t.getMonth() + 1)}-${two(t.getDate())} `;
  return `${date}${two(t.getHours())}:${two(t.getMinutes())}:${two(t.getSeconds())}`;
}

export const words = name => String(name ?? 'unknown').replaceAll('_', ' ');

export const capitalized = text => text.charAt(0).toUpperCase() + text.slice(1);

export const leads = member => member.role === 'leader' || member.role === 'standby_leader';

export function levelOf(member) {
  if (member.state === 'down') return 'critical';
  // A condition without a member concerns the cluster, such as another node that is down.
  const levels = (member.conditions ?? []).filter(c => c.member !== null).map(c => c.level);
  if (levels.includes('critical')) return 'critical';
  const works = member.state === 'streaming' || (leads(member) && ['running', 'in archive recovery'].includes(member.state));
  return works && !levels.includes('warning') ? 'ok' : 'warning';
}

// PostgreSQL that hangs is still "running" in the member key.
export function stateOf(member) {
  const hangs = (member.conditions ?? []).some(c => c.name === 'postgres_not_responding' || c.name === 'leader_hangs');
  return hangs ? 'not responding' : member.state ?? 'unknown';
}
