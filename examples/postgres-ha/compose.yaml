# PostgreSQL on three nodes, with automatic failover. Applications join the network `front` and connect to primary:5432.
name: pg

x-image: &image
  image: postgres-ha
  build: image
  init: true
  restart: always

x-member: &member
  <<: *image
  environment: {SLOT: "{{.Task.Slot}}"}
  networks: [members]
  deploy:
    replicas: 3  # the files in image/ count on three
    placement: {max_replicas_per_node: 1}
    x-max-unavailable: 1

services:
  etcd:  # records which member is the primary
    <<: *member
    command: python3 start_etcd.py
    secrets: [etcd_password]
    volumes: ["etcd:/data"]
    healthcheck:
      test: [CMD, busybox, wget, -qO, /dev/null, "http://127.0.0.1:2379/health"]
      interval: 5s
      timeout: 5s
      retries: 2
      start_period: 5m
      x-readiness: true

  db:  # PostgreSQL, run by Patroni
    <<: *member
    command: python3 start_db.py
    secrets: [app_password, superuser_password, replication_password, etcd_password, patroni_password]
    volumes: ["data:/data"]
    shm_size: 256m
    # A standby has no limit for connecting. It must soon give up the address of a primary that has restarted.
    sysctls: {net.ipv4.tcp_syn_retries: 1}
    depends_on:
      etcd: {condition: service_healthy}
    healthcheck:
      test: [CMD, psql, -qv, ON_ERROR_STOP=1, -f, ready.sql]
      interval: 5s
      timeout: 5s
      retries: 2
      start_period: 5m
      x-readiness: true
    # A primary hands over as it stops. Writes wait for its last checkpoint, which this one keeps short.
    pre_stop: [{command: psql -d connect_timeout=5 -c CHECKPOINT}]
    stop_grace_period: 2m

  primary:  # passes connections to the member that is the primary
    <<: *image
    command: haproxy -f haproxy.cfg
    networks: [members, front]
    depends_on:
      db: {condition: service_healthy}
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1]
      interval: 5s
      retries: 12  # longer than a failover, in which no proxy has a primary
      start_period: 5m
      x-readiness: true
    deploy:
      replicas: 2
      placement: {max_replicas_per_node: 1}
      x-max-unavailable: 1

  psql:  # for `swarm-cli run --rm psql`; it connects as your application would
    <<: *image
    deploy: {replicas: 0}
    entrypoint: [sh, -c, 'PGPASSWORD=$$(cat /run/secrets/app_password) exec psql "$$@"', psql]
    environment: {PGHOST: primary, PGUSER: app}
    networks: [front]
    secrets: [app_password]

networks:
  members: {internal: true}
  front: {internal: true}

volumes:
  etcd:
    x-recreate-after: ${RECREATE_AFTER:-30m}
    x-backup: false
  data:
    x-recreate-after: ${RECREATE_AFTER:-30m}
    x-backup:
      replicated: true
      dump: sh backup.sh dump
      load: sh backup.sh load
      schedule: "@hourly"
      keep: {last: 24, daily: 7}
      test: "@daily"

secrets:
  app_password: {environment: APP_PASSWORD}
  superuser_password: {environment: SUPERUSER_PASSWORD}
  replication_password: {environment: REPLICATION_PASSWORD}
  etcd_password: {environment: ETCD_PASSWORD}
  patroni_password: {environment: PATRONI_PASSWORD}
