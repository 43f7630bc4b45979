# An example. roles/pgregent/defaults/main.yml explains all variables.
pgregent:
  hosts:
    node1: {ansible_host: 192.0.2.11}
    node2: {ansible_host: 192.0.2.12}
    node3: {ansible_host: 192.0.2.13}
  vars:
    pgregent_repository: https://apt.example.org/pgregent
    pgregent_repository_key: pgregent.asc
    pgregent_init_options: [--vip, 192.0.2.10, --hostname, db.example.org, --pooler, --backup, /mnt/backups]
