# Nothing is upgraded here, because all hosts run these tasks at once. In check mode, apt may not know the package pgregent yet.
- name: Install the missing packages
  ansible.builtin.apt:
    name: >-
      {{ ['etcd-server', 'postgresql-common'] + ([] if pgregent_witness | bool else pgregent_packages)
         + ([] if pgregent_deb or ansible_check_mode else ['pgregent']) }}
    update_cache: true

- name: Install the package file
  ansible.builtin.include_tasks: deb.yml
  when: pgregent_deb | length > 0 and not pgregent_host.installed
