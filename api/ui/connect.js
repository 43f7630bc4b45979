// The connection strings of `pgregentctl connect`, for one driver at a time.
import {$, el, show} from './dom.js';
import {copyable} from './copy.js';

const KINDS = [['application', 'Application', 'reads and writes'], ['read', 'Read', 'queries that a replica may answer'],
  ['direct', 'Direct', 'dumps, migrations and logical replication']];

let connection = {};

function showStrings() {
  const chosen = connection.strings?.find(s => s.driver === $('driver').value);
  if (!chosen) return show($('connect'), el('p', {class: 'muted'}, 'No member reports connection strings now.'));
  show($('connect'),
    KINDS.filter(([kind]) => chosen[kind]).map(([kind, title, use]) => el('div', {'data-name': kind},
      el('p', {}, el('strong', {}, title), ' ', el('span', {class: 'muted'}, use)), copyable(chosen[kind], `the ${kind} string`))),
    (connection.ca_file || connection.ca_command) && el('div', {'data-name': 'ca'},
      el('p', {}, el('strong', {}, 'Certificate authority'), ' ',
        el('span', {class: 'muted'}, `run this${connection.ca_command ? '' : ' on a node'}, and give the file to the client`)),
      copyable(connection.ca_command ?? 'pgregentctl generate ca > postgres-ca.crt', 'the command that prints the authority')),
    el('p', {class: 'muted'}, chosen.note, chosen.tested ? '' : ' Not tested with this driver.'));
}

// The member that serves the page is of the same release as this script.
export function showConnect({members, observer}) {
  connection = members.find(m => m.name === observer)?.connection ?? {};
  show($('driver'), (connection.strings ?? []).map(s => el('option', {value: s.driver}, s.driver)));
  showStrings();
}

$('driver').addEventListener('change', showStrings);
