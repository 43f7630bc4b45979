- name: Inspect the hosts
  ansible.builtin.import_tasks: inspect.yml

# A host that is unreachable or left out may have the cluster, and a second one would compete for its virtual IP and its backups.
- name: Check that no second cluster is created
  ansible.builtin.assert:
    that:
      - groups[pgregent_group] | difference(ansible_play_batch) | length == 0
      - pgregent_data_hosts | length > 0
      - pgregent_found | selectattr('configured') | map(attribute='host') | difference(pgregent_data_hosts[:1]) | length == 0
    fail_msg: >-
      No host of this run is a node whose service is enabled. To add a host, include such a node in the run. A new cluster needs all hosts
      of the group {{ pgregent_group }} in one run, without a configuration in /etc/pgregent, and one of them must not be a witness.
    quiet: true
  run_once: true
  when: not pgregent_members

- name: Add the repository
  ansible.builtin.include_tasks: repository.yml
  when: pgregent_repository | length > 0

- name: Install the packages
  ansible.builtin.import_tasks: packages.yml

- name: Start the agents of the present nodes
  ansible.builtin.systemd: {name: "{{ pgregent_unit }}", state: started, no_block: true}
  when: pgregent_host.member

- name: Create the cluster
  ansible.builtin.include_tasks: init.yml
  when: not pgregent_members and inventory_hostname == pgregent_data_hosts[0]

- name: Join the other hosts
  ansible.builtin.include_tasks: join.yml
  when: pgregent_members | length < ansible_play_batch | length

- name: Wait for the nodes
  ansible.builtin.import_tasks: verify.yml
  when: not ansible_check_mode
