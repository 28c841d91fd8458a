# start_db.py adds the member's name, addresses and passwords.
scope: pg
log: {level: WARNING, traceback_level: DEBUG}  # INFO says why a member acts, and adds a line each second
restapi: {listen: "0.0.0.0:8008"}
etcd3: {hosts: "1.etcd:2379,2.etcd:2379,3.etcd:2379"}
watchdog: {mode: "off"}

bootstrap:
  # Patroni would create a database whenever etcd knows of none. start_db.py asks the other members instead.
  method: never
  never: {command: "false"}
  dcs:  # read once; later, use `patronictl edit-config`
    ttl: 20  # the primary's lease, in seconds; Patroni allows no less
    loop_wait: 1
    retry_timeout: 6
    failsafe_mode: true  # without etcd, the primary goes on while it reaches all members
    synchronous_mode: true
    synchronous_mode_strict: true  # a commit is on two machines, or it waits

postgresql:
  listen: "0.0.0.0:5432"
  data_dir: /data/postgres
  pgpass: /dev/shm/pgpass
  use_unix_socket: true
  use_pg_rewind: true
  remove_data_directory_on_rewind_failure: true
  basebackup: {checkpoint: fast}
  parameters:
    unix_socket_directories: /run/postgresql
    max_slot_wal_keep_size: 8GB  # what the others keep for a member that is away
    wal_sender_timeout: 10s  # commits wait this long for a dead standby; then the other one takes its place
    wal_receiver_timeout: 10s
    wal_retrieve_retry_interval: 500ms  # a new primary commits nothing until a standby has connected
    tcp_keepalives_idle: 10  # sessions from a dead machine must not keep their locks
    tcp_keepalives_interval: 3
  pg_hba:
    - local all postgres peer
    - host replication replicator all scram-sha-256
    - host all all all scram-sha-256
