- name: Copy the key of the repository
  ansible.builtin.copy: {src: "{{ pgregent_repository_key }}", dest: "{{ pgregent_keyring }}", mode: "0644"}

- name: Add the repository to apt's sources
  ansible.builtin.copy:
    content: |
      deb [signed-by={{ pgregent_keyring }}] {{ pgregent_repository }} {{ pgregent_host.release }} main
    dest: /etc/apt/sources.list.d/pgregent.list
    mode: "0644"
