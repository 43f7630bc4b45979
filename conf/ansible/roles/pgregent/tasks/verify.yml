- name: Wait until the DCS responds
  ansible.builtin.command: pgregent nodes --format json
  register: pgregent_nodes
  changed_when: false
  until: pgregent_nodes.rc == 0
  retries: 20
  delay: "{{ pgregent_poll_s }}"

- name: Check that all hosts are nodes of one cluster
  vars:
    pgregent_names: "{{ (pgregent_nodes.stdout | from_json).nodes | map(attribute='name') | list }}"
  ansible.builtin.assert:
    that: pgregent_found | map(attribute='name') | difference(pgregent_names) | length == 0
    fail_msg: The cluster of this host has the nodes {{ pgregent_names | join(', ') }}. The pgregent_name of each host must be among them.
    quiet: true

- name: Wait until this node leads or streams
  ansible.builtin.command: pgregentctl list --format tsv
  register: pgregent_list
  changed_when: false
  until: pgregent_list.stdout is search('\t' ~ pgregent_name | regex_escape ~ '\t.*(Leader\trunning|\tstreaming)')
  retries: "{{ pgregent_polls }}"
  delay: "{{ pgregent_poll_s }}"
  when: not pgregent_witness | bool
