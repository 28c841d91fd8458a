# Runs next to the shop during one step of annex.py. Each replica uses more than the target, so it grows to the maximum.
name: elastic
services:
  busy:
    image: shop:local
    init: true
    command: sh -c 'while :; do /bin/sleep 0.05; done'
    deploy:
      replicas: 1
      x-autoscale: {max: 3, cpu: 0.001}
