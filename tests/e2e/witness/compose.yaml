# A stateless service on each node, which notes in /srv/witness/notes how it is stopped.
name: witness

services:
  web:
    image: shop:local
    command: python3 /witness.py
    user: root
    configs: [{source: program, target: /witness.py}]
    volumes: [{type: bind, source: /srv/witness, target: /witness, bind: {create_host_path: true}, x-any-node: true}]
    ports: ["8080:8000"]
    x-routes: [witness.localhost]
    healthcheck: {test: "busybox wget -qO /dev/null http://127.0.0.1:8000/", interval: 3s, start_period: 1m}
    pre_stop: [{command: "sh -c 'echo pre_stop >>/witness/notes'"}]
    stop_signal: SIGUSR1
    stop_grace_period: 3m
    deploy: {mode: global}

configs:
  program: {file: witness.py}
