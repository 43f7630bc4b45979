# Without etcd beside the members: each brings a part of the store along.
#   docker compose -f docker/compose.yml -f docker/compose.raft.yml up -d
x-member: &member
  environment:
    ETCD3_HOSTS: ""
    PATRONI_RAFT_PARTNER_ADDRS: node1:2222,node2:2222,node3:2222
    PATRONI_RAFT_PASSWORD: ${RAFT_PASSWORD:-demo-raft-password}
# The members depend on these services, so they must exist, but they get no container.
x-unused: &unused
  scale: 0
services:
  etcd1: *unused
  etcd2: *unused
  etcd3: *unused
  node1: *member
  node2: *member
  node3: *member
