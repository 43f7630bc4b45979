- name: Compare the clusters of the nodes
  ansible.builtin.import_tasks: one_cluster.yml

- name: Wait until this node leads or streams
  ansible.builtin.command: pgregentctl list --format tsv
  register: pgregent_list
  changed_when: false
  until: pgregent_list.stdout is search('\t' ~ pgregent_name | regex_escape ~ '\t.*(Leader\trunning|\tstreaming)')
  retries: "{{ pgregent_polls }}"
  delay: "{{ pgregent_poll_s }}"
  when: not pgregent_witness | bool
