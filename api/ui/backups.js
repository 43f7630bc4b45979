// The newest backups, the WAL archive and the last verification, as the leader reports them.
import {$, el, show, bytes, clock, leads, facts} from './dom.js';
import {copyable} from './copy.js';

const TYPES = {full: 'full', diff: 'differential', incr: 'incremental'};

function archive({archive: a}) {
  if (!a) return null;
  if (a.mode === 'off') return 'off';
  return `${a.last_time ? `last file at ${clock(a.last_time)}` : 'no file archived yet'}, ${a.waiting ?? 0} waiting`;
}

const verification = ({verification: v}) => v && [
  v.last_success ? `a restore last succeeded at ${clock(v.last_success)}, on ${v.member}` : 'no backup has been verified by a restore yet',
  v.running_on && `a verification runs on ${v.running_on}`];

const kept = ({backups: b}) => b && `${b.count || 'no'} backup${b.count === 1 ? '' : 's'}${b.running ? '; one is being taken' : ''}`;

const entry = b => el('li', {},
  el('time', {}, clock(b.stop * 1000)),
  el('p', {class: 'grow'}, TYPES[b.type] ?? b.type, ' ', b.damaged && el('span', {class: 'badge critical'}, 'damaged'), ' ', el('span', {class: 'muted'}, b.label)),
  el('span', {class: 'size'}, bytes(b.bytes)));

export function showBackups({members}) {
  const leader = members.find(leads) ?? {};
  const rows = facts([['Repository', kept(leader)], ['WAL archive', archive(leader)], ['Verified', verification(leader)]]);
  const newest = leader.backups?.newest ?? [];
  show($('backups'),
    rows ?? el('p', {class: 'muted'}, 'No leader reports on backups now.'),
    newest.length > 0 && [
      el('ul', {class: 'entries', 'aria-label': 'The newest backups'}, newest.map(entry)),
      el('p', {class: 'muted'}, 'All backups, and the times that can be restored:'),
      copyable('pgregentctl backup list', 'the command that lists the backups')]);
}
