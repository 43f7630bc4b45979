# Where the package comes from: an apt repository with its public key, or a .deb file. Both files are on the machine that runs Ansible.
# With neither, the hosts' own apt sources must have the package.
pgregent_repository: ""
pgregent_repository_key: ""
pgregent_deb: ""

# What a node with data gets besides pgregent and etcd. Name a version of PostgreSQL and your extensions here.
pgregent_packages: [postgresql, pgbouncer, pgbackrest]

# Options of pgregent init, such as [--pooler, --cluster, shop]. They apply only when the cluster is created.
pgregent_init_options: []
# Options of both init and join, such as [--address, 10.0.0.1, --memory, 16GB]. They apply only when the node is added.
pgregent_node_options: []
# The node's name in the cluster.
pgregent_name: "{{ inventory_hostname }}"
# A witness only votes, and runs no PostgreSQL.
pgregent_witness: false

# The group of the inventory that has all hosts of this cluster. For the playbooks, set it with --extra-vars.
pgregent_group: pgregent
# About how many seconds a node may take to clone the leader, to boot, or to catch up.
pgregent_timeout: 1800
