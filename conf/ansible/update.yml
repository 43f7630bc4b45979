- name: Find the leader
  hosts: "{{ pgregent_group | default('pgregent') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Sort the nodes
      ansible.builtin.import_role: {name: pgregent, tasks_from: order}

# The leader comes last, so that it changes only once.
- name: Update and reboot one node at a time
  hosts: pgregent_update_first:pgregent_update_last
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Update the node
      ansible.builtin.import_role: {name: pgregent, tasks_from: update}
