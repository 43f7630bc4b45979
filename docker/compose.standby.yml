# A second site with a store of its own, which follows the first one.
#   docker compose -f docker/compose.yml -f docker/compose.standby.yml up -d
# It takes over by hand: docker compose -f docker/compose.yml -f docker/compose.standby.yml exec far1 pgregentctl promote-cluster
x-far: &far
  image: pgregent
  build: {context: .., dockerfile: docker/Dockerfile}
  restart: unless-stopped
  stop_grace_period: 60s
  shm_size: 256m
  cap_add: [SYS_NICE, IPC_LOCK]
  depends_on: [far-etcd]
  environment:
    SCOPE: far
    ETCD3_HOSTS: far-etcd:2379
    STANDBY_HOST: node1,node2,node3
    PGPASSWORD_SUPERUSER: ${PGPASSWORD_SUPERUSER:-demo-super}
    PGPASSWORD_STANDBY: ${PGPASSWORD_STANDBY:-demo-standby}

services:
  far-etcd:
    image: pgregent-etcd
    build: {context: ., dockerfile: services.Dockerfile, target: etcd}
    restart: unless-stopped
    command:
      - --advertise-client-urls=http://far-etcd:2379
      - --initial-advertise-peer-urls=http://far-etcd:2380
      - --initial-cluster=default=http://far-etcd:2380
    volumes: ["far-etcd:/var/lib/etcd"]
  far1:
    <<: *far
    hostname: far1
    volumes: ["far1:/home/postgres/pgdata"]
  far2:
    <<: *far
    hostname: far2
    volumes: ["far2:/home/postgres/pgdata"]

volumes: {far-etcd: , far1: , far2: }
