# A cluster to try out, with one command from the top directory: docker compose -f docker/compose.yml up -d
# Writes: port 5000, reads: port 5001, who is up: http://127.0.0.1:7000. Variants beside this file, laid over it with a second -f:
# compose.sync.yml, compose.standby.yml, compose.pgbouncer.yml. docs/by-hand/container.md tells more.
# A switchover under load, without an error: docker compose -f docker/compose.yml exec -T node1 bash <conf/demo/switchover.sh
x-etcd: &etcd
  image: pgregent-etcd
  build: {context: ., dockerfile: services.Dockerfile, target: etcd}
  restart: unless-stopped

x-environment: &environment
  SCOPE: demo
  ETCD3_HOSTS: etcd1:2379,etcd2:2379,etcd3:2379
  PGPASSWORD_SUPERUSER: ${PGPASSWORD_SUPERUSER:-demo-super}
  PGPASSWORD_STANDBY: ${PGPASSWORD_STANDBY:-demo-standby}
  # A new cluster loses no acknowledged commit with one member, and keeps writing while etcd is unreachable.
  # Change an existing cluster with pgregentctl edit-config.
  SPILO_CONFIGURATION: '{bootstrap: {dcs: {synchronous_mode: quorum, failsafe_mode: true}}}'
  PATRONI_POOLER_LISTEN: 0.0.0.0:6432
  PATRONI_POOLER_READ_LISTEN: 0.0.0.0:6433
  PATRONI_POOLER_PASSWORD: ${PGPASSWORD_POOLER:-demo-pooler}

x-member: &member
  image: pgregent
  build: {context: .., dockerfile: docker/Dockerfile}
  restart: unless-stopped
  # PostgreSQL of a member that leads writes its last checkpoint before another one takes over.
  stop_grace_period: 60s
  shm_size: 256m
  # The fence keeps its time on a busy node, and is the first to run when a paused container wakes.
  cap_add: [SYS_NICE, IPC_LOCK]
  environment: *environment
  # With a forgotten or an added compose.raft.yml, a member would find an empty DCS and become a second primary.
  entrypoint:
    - sh
    - -c
    - |
      [ -n "$$ETCD3_HOSTS" ] && now=without || now=with
      note=/home/postgres/pgdata/compose-variant
      [ -s $$note ] || echo $$now >$$note
      [ "$$(cat $$note)" = $$now ] && exec pgregent "$$@"
      echo "This volume belongs to a cluster $$(cat $$note) compose.raft.yml. Repeat the command with the same files as before, or remove the data with down -v." >&2
      exit 1
    - pgregent
  # Compose stops in the reverse order: first HAProxy and its clients, and etcd only when the leader has released its key.
  depends_on: [etcd1, etcd2, etcd3]

services:
  etcd1:
    <<: *etcd
    command:
      - --name=etcd1
      - --advertise-client-urls=http://etcd1:2379
      - --initial-advertise-peer-urls=http://etcd1:2380
      - &all --initial-cluster=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    volumes: ["etcd1:/var/lib/etcd"]
  etcd2:
    <<: *etcd
    command: [--name=etcd2, "--advertise-client-urls=http://etcd2:2379", "--initial-advertise-peer-urls=http://etcd2:2380", *all]
    volumes: ["etcd2:/var/lib/etcd"]
  etcd3:
    <<: *etcd
    command: [--name=etcd3, "--advertise-client-urls=http://etcd3:2379", "--initial-advertise-peer-urls=http://etcd3:2380", *all]
    volumes: ["etcd3:/var/lib/etcd"]

  # The host name is the member's name.
  node1:
    <<: *member
    hostname: node1
    volumes: ["node1:/home/postgres/pgdata"]
    ports: ["127.0.0.1:6441:6432"]
  node2:
    <<: *member
    hostname: node2
    volumes: ["node2:/home/postgres/pgdata"]
    ports: ["127.0.0.1:6442:6432"]
  node3:
    <<: *member
    hostname: node3
    volumes: ["node3:/home/postgres/pgdata"]
    ports: ["127.0.0.1:6443:6432"]

  haproxy:
    image: pgregent-haproxy
    build: {context: ., dockerfile: services.Dockerfile, target: haproxy}
    restart: unless-stopped
    environment: {FOLLOW_DNS: "1"}
    depends_on: [node1, node2, node3]
    volumes: ["../conf/haproxy.cfg:/etc/haproxy/haproxy.cfg:ro"]
    ports: ["127.0.0.1:5000:5000", "127.0.0.1:5001:5001", "127.0.0.1:7000:7000"]

  # Metrics and alerts at http://127.0.0.1:9090: docker compose -f docker/compose.yml --profile monitoring up -d
  prometheus:
    image: pgregent-prometheus
    build: {context: ., dockerfile: services.Dockerfile, target: prometheus}
    profiles: [monitoring]
    restart: unless-stopped
    volumes: ["../conf/prometheus:/etc/prometheus:ro", "prometheus:/var/lib/prometheus/metrics2"]
    ports: ["127.0.0.1:9090:9090"]

  # The dashboard at http://127.0.0.1:3000, without a login, in the same profile. Debian has no Grafana: this is the image of its makers.
  grafana:
    image: grafana/grafana:10.4.19
    profiles: [monitoring]
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/pgregent.json
    volumes:
      - ./grafana/datasource.yml:/etc/grafana/provisioning/datasources/pgregent.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/pgregent.yml:ro
      - ../conf/grafana:/etc/grafana/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]

volumes: {etcd1: , etcd2: , etcd3: , node1: , node2: , node3: , prometheus: }
