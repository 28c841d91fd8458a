# Every key of the Compose Specification, with a value that is not its default.
version: "3"
name: every
include:
  - {path: included.yaml, env_file: e.env, project_directory: elsewhere}
models: {m: {model: x}}
services:
  stepped:
    image: app
    pre_start: [{command: migrate, image: tools, user: root, privileged: true, working_dir: /a, environment: [A=b]}]
  plain:
    develop: {watch: [{action: sync, path: ., target: /x}]}
    annotations: {a: b}
    attach: false
    blkio_config: {weight: 300}
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    cgroup: host
    cgroup_parent: x
    command: a b
    container_name: name
    cpu_count: 1
    cpu_percent: 50
    cpu_shares: 512
    cpu_quota: 5000
    cpu_period: 10000
    cpu_rt_period: 1000
    cpu_rt_runtime: 1000
    cpuset: '0'
    credential_spec: {file: x}
    device_cgroup_rules: ['c 1:3 mr']
    dns: 9.9.9.9
    dns_opt: [x]
    dns_search: a.b
    domainname: a.b
    entrypoint: a
    label_file: e.env
    environment: {A: b}
    expose: [80]
    provider: {type: x}
    external_links: ['a:b']
    extra_hosts: ['a:1.2.3.4']
    group_add: ['5']
    hostname: h
    image: y
    init: true
    ipc: host
    isolation: default
    labels: {a: b}
    links: ['db:x']
    mac_address: 02:00:00:00:00:01
    mem_limit: 1g
    mem_reservation: 1m
    mem_swappiness: 5
    memswap_limit: 2g
    models: [m]
    oom_kill_disable: true
    oom_score_adj: 5
    pid: host
    pids_limit: 5
    platform: linux/amd64
    privileged: true
    pull_policy: always
    pull_refresh_after: 1h
    read_only: true
    restart: always
    runtime: runc
    security_opt: ['no-new-privileges:true']
    shm_size: 1m
    sysctls: {a: 1}
    stdin_open: true
    stop_grace_period: 1s
    stop_signal: SIGINT
    storage_opt: {size: 1G}
    tmpfs: /x
    tty: true
    use_api_socket: true
    user: a
    uts: host
    userns_mode: host
    volumes_from: [db]
    working_dir: /x
  db: {image: x, volumes: [/data], cpus: 1.5, scale: 2}
  hidden: {image: x, profiles: [p]}
  fixed: {image: x, networks: {own: {ipv4_address: 10.9.0.9, ipv6_address: "fd00::9"}}}
  extended:
    extends: {file: included.yaml, service: included}
    network_mode: host
    deploy: {mode: global, endpoint_mode: dnsrr}
  inline:
    build: {dockerfile_inline: FROM x}
  nested:
    build:
      context: elsewhere
      dockerfile: D
      entitlements: [network.host]
      args: {A: b}
      ssh: [default]
      labels: {a: b}
      cache_from: [x]
      cache_to: [x]
      no_cache_filter: [x]
      no_cache: true
      additional_contexts: {a: b}
      network: host
      provenance: true
      sbom: true
      pull: true
      target: t
      shm_size: 1m
      extra_hosts: ["a:1.2.3.4"]
      isolation: default
      privileged: true
      secrets: [{source: s, target: t, uid: "1", gid: "1", mode: 0400}]
      tags: [t]
      ulimits: {nofile: 5}
      platforms: [linux/arm64]
    deploy:
      replicas: 2
      labels: {a: b}
      update_config: {parallelism: 2, delay: 1s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.5, order: start-first}
      rollback_config: {parallelism: 2, delay: 1s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.5, order: start-first}
      restart_policy: {condition: on-failure, delay: 1s, max_attempts: 2, window: 1h}
      placement: {constraints: [node.role==worker], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 1}
      resources:
        limits: {cpus: 1, memory: 1g, pids: 5}
        reservations:
          cpus: 1
          memory: 1g
          generic_resources: [{discrete_resource_spec: {kind: a, value: 1}}]
          devices: [{capabilities: [tpu], count: 1, driver: d, options: {a: b}}, {capabilities: [tpu], device_ids: ["0"]}]
    gpus: [{capabilities: [video], count: 1, driver: d, options: {a: b}}, {device_ids: ["0"]}]
    configs: [{source: c, target: /t, uid: "1", gid: "1", mode: 0400}, file, variable, theirs]
    secrets: [{source: s, target: t, uid: "1", gid: "1", mode: 0400}, file, theirs]
    depends_on: {db: {condition: service_healthy, restart: true, required: false}}
    devices: [{source: /dev/null, target: /dev/x, permissions: r}]
    env_file: [{path: e.env, format: raw}, {path: absent.env, required: false}]
    healthcheck: {test: "true", interval: 1s, retries: 1, timeout: 1s, start_period: 1s, start_interval: 1s}
    logging: {driver: local, options: {a: b}}
    networks:
      theirs:
      own:
        aliases: [a]
        interface_name: eth5
        link_local_ips: [169.254.0.9]
        mac_address: "02:00:00:00:00:01"
        driver_opts: {a: b}
        priority: 5
        gw_priority: 5
    ports: [{name: p, mode: host, host_ip: 10.0.0.1, target: 80, published: 81, protocol: udp, app_protocol: quic}]
    post_start: [{command: x, user: a, privileged: true, working_dir: /x, environment: {A: b}}]
    pre_stop: [{command: x, user: a, privileged: true, working_dir: /x, environment: {A: b}}]
    ulimits: {nofile: {soft: 1, hard: 2}}
    volumes:
      - theirs:/theirs
      - {type: volume, source: own, target: /v, read_only: true, consistency: cached, volume: {labels: {c: d}, nocopy: true, subpath: s}}
      - {type: bind, source: /b, target: /b, bind: {propagation: rshared, create_host_path: false, recursive: disabled, selinux: z}}
      - {type: tmpfs, target: /m, tmpfs: {size: 1m, mode: 0700}, image: {subpath: s}}
  unchecked: {image: x, healthcheck: {disable: true}, networks: [lan]}
networks:
  theirs: {external: {name: n}}
  own: {name: o, internal: true, enable_ipv4: false, enable_ipv6: true, attachable: true, labels: {a: b}}
  lan:
    driver: macvlan
    driver_opts: {parent: eth0}
    ipam:
      driver: d
      options: {a: b}
      config: [{subnet: 10.9.0.0/24, ip_range: 10.9.0.0/25, gateway: 10.9.0.1, aux_addresses: {a: 10.9.0.2}}]
volumes:
  theirs: {external: {name: n}}
  own: {name: o, driver: d, driver_opts: {a: b}, labels: {a: b}}
secrets:
  theirs: {external: {name: n}}
  file: {file: e.env}
  s: {name: o, environment: S, labels: {a: b}, driver: d, driver_opts: {a: b}, template_driver: golang}
configs:
  theirs: {external: {name: n}}
  file: {file: e.env}
  variable: {environment: S}
  c: {name: o, content: x, labels: {a: b}, template_driver: golang}
