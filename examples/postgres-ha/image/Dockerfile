# Debian 13 has Patroni 4. Do not go back to Debian 12: its Patroni 3.0.2 loses commits when a partition heals.
FROM debian:trixie-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends postgresql-17 patroni python3-etcd etcd-server etcd-client haproxy busybox \
 && rm -rf /var/lib/apt/lists/*
COPY --chown=postgres . /ha/
RUN install -d -o postgres -g postgres /data /run/postgresql
ENV PATH=/usr/lib/postgresql/17/bin:$PATH LANG=C.UTF-8 PATRONICTL_CONFIG_FILE=/dev/shm/patroni.yaml
WORKDIR /ha
USER postgres
