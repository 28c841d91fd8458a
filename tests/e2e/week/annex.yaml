# Runs next to the shop during the steps of annex.py.
name: annex
services:
  member:
    image: shop:local
    user: root
    init: true
    # A volume keeps the id of the first task that had it. A member answers with the id of its own task.
    environment:
      TASK: "{{.Task.ID}}"
    command:
      - sh
      - -c
      - >-
        test -e /data/founder || { echo $$TASK > /data/founder; sync /data/founder /data; };
        echo $$TASK > /tmp/index.html;
        exec busybox httpd -f -h /tmp
    volumes:
      - data:/data
    healthcheck:
      test: test -e /tmp/index.html -a ! -e /tmp/lagging
      interval: 2s
      retries: 2
      x-readiness: true
    deploy:
      replicas: 3
      x-max-unavailable: 1
      update_config:
        parallelism: 0 # all at once, but for the budget
  writer:
    image: shop:local
    init: true
    command: sleep 99999
    deploy:
      x-on-disconnect: stop
      x-disconnect-timeout: 30s

volumes:
  data:
    name: "annex_data_{{.Task.Slot}}"
    x-recreate-after: 1m
