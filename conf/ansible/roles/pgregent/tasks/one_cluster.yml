- name: Wait until the DCS responds
  ansible.builtin.command: pgregent nodes --format json
  register: pgregent_nodes
  changed_when: false
  until: pgregent_nodes.rc == 0
  retries: 20
  delay: "{{ pgregent_poll_s }}"

- name: Check that the nodes belong to one cluster
  vars:
    pgregent_names: "{{ (pgregent_nodes.stdout | from_json).nodes | map(attribute='name') | list }}"
  ansible.builtin.assert:
    that: pgregent_found | selectattr('member') | map(attribute='name') | difference(pgregent_names) | length == 0
    fail_msg: The cluster of this host has the nodes {{ pgregent_names | join(', ') }}. The pgregent_name of each host must be among them.
    quiet: true
