# A new host gets the data and the secrets of the first node's cluster, so that must be the only cluster of this run.
- name: Compare the clusters of the present nodes
  ansible.builtin.import_tasks: one_cluster.yml
  when: not ansible_check_mode and pgregent_host.member

- name: Create a token
  ansible.builtin.command: pgregent token --expires 15min --format json
  delegate_to: "{{ pgregent_members[0] }}"
  run_once: true
  register: pgregent_token
  no_log: true
  failed_when: false

- name: Show why there is no token
  ansible.builtin.fail:
    msg: "{{ pgregent_members[0] }}: {{ pgregent_token.stderr or pgregent_token.msg }}"
  run_once: true
  when: not ansible_check_mode and pgregent_token.rc != 0

# A failure is reported after the token is revoked.
- name: Run pgregent join
  ansible.builtin.command:
    argv: "{{ ['pgregent', 'join', '--name', pgregent_name] + (['--witness'] if pgregent_witness | bool else []) + pgregent_node_options }}"
    stdin: "{{ (pgregent_token.stdout | from_json).token }}"
  throttle: 1
  register: pgregent_added
  no_log: true
  failed_when: false
  when: not ansible_check_mode and not pgregent_host.member

- name: Revoke the token
  ansible.builtin.command: pgregent token revoke {{ (pgregent_token.stdout | from_json).id }}
  delegate_to: "{{ pgregent_members[0] }}"
  run_once: true
  when: not ansible_check_mode

- name: Report the outcome
  ansible.builtin.import_tasks: outcome.yml
