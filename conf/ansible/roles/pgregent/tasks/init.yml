# The token that init prints is not used.
- name: Run pgregent init
  ansible.builtin.command:
    argv: "{{ ['pgregent', 'init', '--expires', '1s', '--name', pgregent_name] + pgregent_init_options + pgregent_node_options }}"
  register: pgregent_added
  no_log: true
  failed_when: false

- name: Report the outcome
  ansible.builtin.import_tasks: outcome.yml
