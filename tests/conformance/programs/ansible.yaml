# Run twice. The first run must succeed, and the second must change nothing.
- hosts: localhost
  gather_facts: false
  ignore_errors: true  # each task is judged by itself
  collections: [community.docker]
  vars:
    sleeper: &sleeper {image: "busybox:local", pull: never, init: true, command: [sleep, "3000"]}
  tasks:
    - name: plain network
      docker_network: {name: ansible-plain}
    - name: network with addresses
      docker_network:
        name: ansible-fixed
        attachable: true
        labels: {team: shop}
        ipam_config:
          - {subnet: 10.77.0.0/24, gateway: 10.77.0.1, iprange: 10.77.0.128/25, aux_addresses: {printer: 10.77.0.200}}
    - name: internal network
      docker_network: {name: ansible-internal, internal: true, driver_options: {com.docker.network.driver.mtu: "1300"}}
    - name: volume
      docker_volume: {name: ansible-data, labels: {team: shop}}
    - name: plain container
      docker_container: {<<: *sleeper, name: ansible-plain, comparisons: {"*": strict}}
    - name: container with a process
      docker_container:
        <<: *sleeper
        name: ansible-process
        restart_policy: unless-stopped
        env: {GREETING: "a b", EMPTY: ""}
        labels: {team: shop}
        user: "65534"
        groups: ["20"]
        working_dir: /tmp
        hostname: process
        stop_signal: SIGINT
        stop_timeout: 3
        read_only: true
        capabilities: [SYS_NICE]
        cap_drop: [mknod]
        security_opts: ["no-new-privileges:true"]
        log_driver: json-file
        log_options: {max-size: 1m}
        healthcheck: {test: [CMD, "true"], interval: 2s, retries: 2}
        state: healthy
    - name: container with limits
      docker_container:
        <<: *sleeper
        name: ansible-limits
        restart_policy: on-failure
        restart_retries: 3
        cpu_period: 50000
        cpu_quota: 25000
        cpu_shares: 512
        memory: 64M
        memory_reservation: 32M
        pids_limit: 50
        shm_size: 8M
        ulimits: ["nofile:512:1024"]
        sysctls: {net.core.somaxconn: "512"}
    - name: container with mounts
      docker_container:
        <<: *sleeper
        name: ansible-mounts
        volumes: ["ansible-data:/data", "/var/lib/ansible-folder:/folder:rw", /anonymous]
        mounts: [{type: volume, source: ansible-data, target: /again, read_only: true}]
        tmpfs: ["/scratch:size=1m"]
    - name: container in networks
      docker_container:
        <<: *sleeper
        name: ansible-networks
        networks:
          - {name: ansible-fixed, ipv4_address: 10.77.0.50, aliases: [fixed]}
          - {name: ansible-plain, aliases: [other]}
        published_ports: ["18080:80", "127.0.0.1:18081:81/udp", "82"]
        exposed_ports: ["83"]
        etc_hosts: {printer: 10.77.0.200}
        dns_search_domains: [shop.test]
    - name: container that is not started
      docker_container: {<<: *sleeper, name: ansible-stopped, state: stopped}
    - name: copied file
      docker_container_copy_into: {container: ansible-plain, content: hello, container_path: /note, mode: 420}
    - name: command with input
      docker_container_exec: {container: ansible-plain, argv: [cat, /note, "-"], stdin: " there"}
      register: said
      changed_when: false
      failed_when: said.stdout != "hello there"
    - name: disk usage
      docker_host_info: {containers: true, networks: true, volumes: true, images: true, disk_usage: true}
    - name: tag
      docker_image_tag: {name: "busybox:local", repository: ["ansible:1"]}
    - name: saved image
      docker_image_export: {names: ["ansible:1"], path: "{{ lookup('env', 'HOME') }}/saved.tar"}
