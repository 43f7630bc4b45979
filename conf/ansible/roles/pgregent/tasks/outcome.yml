# The result of init or join is hidden because of its secrets. Its standard error has none.
- name: Show its errors and warnings
  ansible.builtin.debug:
    msg: "{{ pgregent_added.stderr or pgregent_added.msg }}"
  failed_when: pgregent_added.rc != 0
  when: pgregent_added is not skipped and (pgregent_added.rc != 0 or pgregent_added.stderr | length > 0)

- name: Note the new node
  ansible.builtin.set_fact:
    pgregent_host: "{{ pgregent_host | combine({'member': true}) }}"
  changed_when: ansible_check_mode
  when: not pgregent_host.member
