# What is the same for every member. The pod's variables have the rest, and _helpers.tpl what changes while it runs.
scope: database
log: {level: WARNING}
kubernetes:
  labels: {app: database}
  # The primary writes its own address into the Service. A selector would keep a lost machine's pod until its node counts as not ready.
  use_endpoints: true
  # Likewise, Kubernetes' own Service keeps a lost API server for some time.
  bypass_api_service: true
postgresql:
  data_dir: /data/postgres/15
  pgpass: /var/run/postgresql/pgpass
  use_unix_socket: true
  use_unix_socket_repl: true
  pg_hba:
    - local all,replication all trust
    - host all,replication all all scram-sha-256
  basebackup: {checkpoint: fast}
  use_pg_rewind: true
  remove_data_directory_on_rewind_failure: true
  parameters:
    unix_socket_directories: /var/run/postgresql
    jit: false
    # Commits wait this long for a standby on a lost machine.
    wal_sender_timeout: 10s
    wal_receiver_timeout: 10s
    wal_retrieve_retry_interval: 1s
