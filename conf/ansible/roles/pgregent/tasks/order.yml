- name: Inspect the hosts
  ansible.builtin.import_tasks: inspect.yml

- name: Check that the hosts are nodes
  ansible.builtin.assert:
    that: pgregent_host.member and pgregent_data_hosts | length > 0
    fail_msg: Each host of an update must be a node whose service is enabled, and one of them must not be a witness.
    quiet: true

- name: Choose who reports the status, which a witness cannot
  ansible.builtin.set_fact:
    pgregent_reporter: "{{ pgregent_data_hosts[0] if pgregent_witness | bool else inventory_hostname }}"

- name: Read the status
  ansible.builtin.import_tasks: may_reboot.yml
  run_once: true
  vars:
    pgregent_wait_polls: "{{ [pgregent_polls | int, 20] | min }}"

- name: Check that the leader can be recognized by its name
  vars:
    pgregent_names: "{{ (pgregent_status.stdout | from_json).members | map(attribute='name') | list }}"
  ansible.builtin.assert:
    that: pgregent_witness | bool or pgregent_name in pgregent_names
    fail_msg: pgregent_name is {{ pgregent_name }}, but the cluster has the members {{ pgregent_names | join(', ') }}.
    quiet: true

- name: Put the leader last
  ansible.builtin.group_by:
    key: pgregent_update_{{ 'last' if (pgregent_status.stdout | from_json).leader == pgregent_name else 'first' }}
  changed_when: false
