x-page: &page
  image: busybox:1.37
  command: httpd -f -h /www
  init: true
  networks: [front, back]

x-redis: &redis
  image: redis:7
  user: root
  networks: [back]
  healthcheck: {test: redis-cli ping, interval: 1s, start_period: 1m}

services:
  vote:
    <<: *page
    ports: ["5000:80"]
    volumes: ["./vote:/www/cgi-bin/vote:ro"]  # the file is sent to the nodes
    depends_on: {queue: {condition: service_healthy}}
    deploy: {replicas: 2}
  result:
    <<: *page
    ports: ["5001:80"]
    volumes: ["./result:/www/cgi-bin/result:ro"]
    depends_on: {db: {condition: service_healthy}}
  worker:
    image: redis:7
    command:
      - sh
      - -ec
      - while :; do vote=$$(redis-cli -h queue blpop votes 0); redis-cli -h db hincrby tally $${vote#votes} 1; done
    init: true
    networks: [back]
    depends_on: {queue: {condition: service_healthy}, db: {condition: service_healthy}}
  queue:
    <<: *redis
    command: redis-server --protected-mode no --save ""
  db:
    <<: *redis
    command: redis-server --protected-mode no --appendonly yes --dir /data
    volumes: ["tally:/data"]

networks:
  front:
  back: {internal: true}

volumes:
  tally:
