- name: Check that the nodes take turns
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    fail_msg: "The play of an update needs serial: 1."
    quiet: true

- name: Upgrade all packages
  ansible.builtin.apt: {upgrade: safe, update_cache: true}

- name: Upgrade from the package file
  ansible.builtin.include_tasks: deb.yml
  when: pgregent_deb | length > 0

# The result of apt would not do: an interrupted run may have upgraded this node already.
- name: Check whether a package has changed since the boot
  ansible.builtin.shell: |
    set -e
    booted=$({{ pgregent_boot_time_command }})
    find /var/lib/dpkg/status -newermt "$booted"
    find /run -maxdepth 1 -name reboot-required
  register: pgregent_outdated
  changed_when: false
  check_mode: false

- name: Reboot the node
  when: pgregent_outdated.stdout | length > 0
  block:
    - name: Wait for the other nodes
      ansible.builtin.import_tasks: may_reboot.yml

    # The agent hands over its roles when it is stopped. The kernel's boot ID would not change in a system container.
    - name: Reboot
      ansible.builtin.reboot:
        reboot_command: /bin/systemctl reboot # The default needs D-Bus, which a minimal system lacks.
        boot_time_command: "{{ pgregent_boot_time_command }}"
        reboot_timeout: "{{ pgregent_timeout }}"

    # The other nodes may not have noticed yet that a witness was away.
    - name: Wait for the etcd member of this node
      ansible.builtin.command: pgregent nodes --format json
      register: pgregent_nodes
      changed_when: false
      check_mode: false
      until: pgregent_nodes.rc == 0 and (pgregent_nodes.stdout | from_json).nodes | rejectattr('etcd', 'eq', 'runs') | list | length == 0
      retries: "{{ pgregent_polls }}"
      delay: "{{ pgregent_poll_s }}"

    - name: Wait until this node is back in every role
      ansible.builtin.import_tasks: may_reboot.yml
