"""The part of the sample that begins with 0.4: a budget, a database's recipe, a built image, quotas and logs.

It uses the backup target and the receiver of `site.py`.
"""

import shlex

from testbed.images import catalogue
from tests.released.neighbours import RECEIVER_PORT
from tests.released.sample import ADDRESS, IMAGE, Sample

#: The secret part of the log drain's URL.
DRAIN_PATH = "/push/token-3"
#: What a service printed before it was removed.
LAST_WORDS = [f"café-{number}" for number in range(1, 301)]
#: The keys and values in the database.
STOCK = {"apples": "12", "crème": "a jar\tand a half"}
#: The text of the file that only the built image has.
MOTTO = "built-once"
_FOLDER = "/run/depot"
# An unpinned name with a registry's host keeps this large image out of the target, and so out of the record.
_REDIS = f"{ADDRESS}:5000/redis:1"
_COMPOSE = f"""
services:
  member:
    build: .
    command: httpd -f
    init: true
    healthcheck: {{test: "true", interval: 2s, x-readiness: true}}
    deploy: {{replicas: 2, x-max-unavailable: 1}}
  redis:
    image: {_REDIS}
    command: redis-server --dir /data
    user: root
    deploy: {{replicas: 0}}
    volumes: ["stock:/data"]
volumes:
  stock:
    x-backup: {{schedule: "0 3 29 2 *", database: redis}}
"""
_FILES = {"compose.yaml": _COMPOSE, "Dockerfile": f"FROM {IMAGE}\nCOPY motto /motto\n", "motto": MOTTO}
_WRITES = f"""
cluster update --kept-logs-age 3650d --kept-logs-size 200m
cluster update --namespace depot --max-services 2 --max-replicas 3 --max-memory 2g --default-memory-limit 256m
cluster log-drain set http://{ADDRESS}:{RECEIVER_PORT}{DRAIN_PATH}
backup-target update shelf --min-age 30d
service create --name gone --mode replicated-job {IMAGE} sh -c 'seq {len(LAST_WORDS)} | sed s/^/café-/'
service rm gone
up -d --wait -f {_FOLDER}/compose.yaml
""".strip().splitlines()


class Depot:
    """Makes this part, and asks its containers through the engine."""

    def __init__(self, sample: Sample) -> None:
        self._sample, self._host = sample, sample.host

    def load_redis(self) -> None:
        """Give the host the one image that the target lacks."""
        catalogue.load([self._host], ["rnn-redis:1"])
        self._host.run(["docker", "tag", "rnn-redis:1", _REDIS])

    def make(self) -> None:
        """Add it to a cluster that has the site."""
        self._host.run(["mkdir", "-p", _FOLDER])
        for name, text in _FILES.items():
            self._host.run(["tee", f"{_FOLDER}/{name}"], stdin=text)
        for line in _WRITES:
            self._sample.run(line)
        self.load_redis()  # after the deploy, which would pin it
        self._sample.run("service scale depot_redis=1")
        self._sample.swarm.wait(lambda: self.stock() == {}, "the database", 60)
        for key, value in STOCK.items():
            self.inside("redis", "redis-cli", "set", key, value)
        self._sample.run("backups run depot_stock")
        self._sample.run("backup-target sync")

    def stock(self) -> dict[str, str]:
        """Return all that the database has."""
        keys = self.inside("redis", "redis-cli", "--raw", "keys", "*").split()
        return {key: self.inside("redis", "redis-cli", "--raw", "get", key) for key in keys}

    def inside(self, service: str, *command: str) -> str:
        """Return what a command prints in a running container of the service."""
        container = f'"$(docker ps -q --filter name=^depot_{service} | head -1)"'
        return self._host.run(["sh", "-c", f"docker exec {container} {shlex.join(command)}"]).stdout.strip()
