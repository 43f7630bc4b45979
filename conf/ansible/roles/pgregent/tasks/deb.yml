- name: Copy the package file
  ansible.builtin.copy: {src: "{{ pgregent_deb }}", dest: /var/cache/pgregent.deb, mode: "0644"}

- name: Install the copied file
  ansible.builtin.apt: {deb: /var/cache/pgregent.deb}
  when: not ansible_check_mode
