- name: Create the cluster, or add the hosts that it lacks
  hosts: "{{ pgregent_group | default('pgregent') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [pgregent]
