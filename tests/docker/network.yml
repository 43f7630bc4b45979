# Images are made with the same arguments and in the same network as tests/docker/run.sh has made them before: so all is there, and nothing is
# fetched.
x-member: &member
  build: {network: host, args: {BASE: "$BASE", PG_MAJOR: "$PG_MAJOR"}}
x-other: &other
  build: {network: host, args: {BASE: "$BASE"}}
services:
  etcd1: *other
  etcd2: *other
  etcd3: *other
  node1: *member
  node2: *member
  node3: *member
  haproxy: *other
  prometheus: *other
