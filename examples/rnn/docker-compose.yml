# The classic: nginx in front, Node.js workers behind it, Redis to remember. Eight containers.
#
#   swarm-cli stack deploy -c docker-compose.yml rnn      then: curl http://ANY-NODE:8080/
#   swarm-cli service scale rnn_worker=9                   nginx follows by itself
#
# An image that no node has is built from its folder, on a node. `swarm-cli up --build` builds them all again.
# Under `docker compose`, only containers with `restart` leave a lost node by themselves.

services:
  front:
    image: rnn-front:1
    build: front
    restart: unless-stopped
    ports:
      - "8080:80"
    x-routes:
      - rnn.localhost  # HTTPS on every node, with a certificate from the cluster
    networks:
      - rnn
    depends_on:
      - worker
    healthcheck:
      test: ["CMD", "busybox", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1/healthz"]
      interval: 2s
      timeout: 5s
      retries: 5
    deploy:
      replicas: 2

  worker:
    image: rnn-worker:1
    build: worker
    restart: unless-stopped
    environment:
      REDIS_HOST: redis
      # The node fills it in, so that answers name the machine they come from.
      NODE_NAME: "{{.Node.Hostname}}"
    networks:
      - rnn
    depends_on:
      - redis
    healthcheck:
      test: ["CMD", "busybox", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/healthz"]
      interval: 2s
      timeout: 5s
      retries: 5
    deploy:
      replicas: 5

  redis:
    image: rnn-redis:1
    build: redis
    restart: unless-stopped
    networks:
      - rnn
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 2s
      timeout: 5s
      retries: 5
    deploy:
      replicas: 1

networks:
  rnn:
