- name: Check the variables
  ansible.builtin.assert:
    that:
      - inventory_hostname in groups.get(pgregent_group, [])
      - not (pgregent_repository and pgregent_deb)
      - not pgregent_repository or pgregent_repository_key is search('[.](asc|gpg)$')
      - pgregent_init_options is not string and pgregent_node_options is not string and pgregent_packages is not string
    fail_msg: >-
      The host must be in the group {{ pgregent_group }} (pgregent_group). pgregent_repository excludes pgregent_deb, and needs an .asc or
      .gpg file as pgregent_repository_key. pgregent_init_options, pgregent_node_options and pgregent_packages must be lists.
    quiet: true

# init and join enable the unit last, and leave disables it.
- name: Read the state of the host
  ansible.builtin.shell: |
    set -e
    apt-get --version >/dev/null
    . /etc/os-release
    echo "$VERSION_CODENAME"
    if dpkg-query --show --showformat='${Status}' pgregent | grep -q 'ok installed'; then echo installed; fi
    if [ -e /etc/pgregent/pgregent.yml ]; then echo data; fi
    if [ -e /etc/pgregent/witness.yml ]; then echo witness; fi
    if systemctl --quiet is-enabled {{ pgregent_unit }}; then echo enabled; fi
    for unit in 'pgregent@*' 'patroni*'; do
      if systemctl --quiet is-active "$unit" || ls /etc/systemd/system/*.wants/$unit >/dev/null 2>&1; then echo other_agent; fi
    done
  register: pgregent_state
  changed_when: false
  check_mode: false

# Such a host would count as empty, so that a second cluster could be created beside its own.
- name: Refuse a host of another agent
  ansible.builtin.fail:
    msg: Patroni or a unit pgregent@NAME is active or enabled on this host. The role manages only pgregent.service and pgregent-witness.service.
  when: "'other_agent' in pgregent_state.stdout_lines"

- name: Refuse to change the kind of a node
  ansible.builtin.fail:
    msg: pgregent_witness is {{ pgregent_witness }}, but this host was set up as the other kind of node. Remove that with pgregent leave.
  when: ('data' if pgregent_witness | bool else 'witness') in pgregent_state.stdout_lines

- name: Note the state of the host
  vars:
    pgregent_configured: "{{ 'data' in pgregent_state.stdout_lines or 'witness' in pgregent_state.stdout_lines }}"
  ansible.builtin.set_fact:
    pgregent_host:
      host: "{{ inventory_hostname }}"
      name: "{{ pgregent_name }}"
      witness: "{{ pgregent_witness | bool }}"
      release: "{{ pgregent_state.stdout_lines[0] }}"
      installed: "{{ 'installed' in pgregent_state.stdout_lines }}"
      configured: "{{ pgregent_configured }}"
      member: "{{ pgregent_configured and 'enabled' in pgregent_state.stdout_lines }}"
