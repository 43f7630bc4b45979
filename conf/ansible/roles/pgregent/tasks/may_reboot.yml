# The exit status is only the level of the cluster. There is no output while the agent starts.
- name: Wait until any one node may be rebooted
  ansible.builtin.command: pgregentctl status --format json
  delegate_to: "{{ pgregent_reporter }}"
  register: pgregent_status
  changed_when: false
  failed_when: false
  check_mode: false
  until: pgregent_reboot.ok or pgregent_status.attempts | default(0) >= pgregent_wait_polls | default(pgregent_polls) | int
  retries: "{{ pgregent_polls | int + 1 }}"
  delay: "{{ pgregent_poll_s }}"

- name: Stop the update
  ansible.builtin.fail:
    msg: "The update stops here; see pgregentctl why. Reboot: {{ pgregent_reboot.text }}"
  when: not pgregent_reboot.ok
