"""A drill of docs/use/restore.md: PostgreSQL takes writes, its machine is destroyed, one command brings it back."""

import json
import time
from collections.abc import Sequence
from dataclasses import dataclass

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.s3 import S3Server
from testbed.swarm import Swarm

DEADLINE_S = 240
#: The settings of `x-backup` that make a database's backup consistent.
METHODS = {
    "dump": {"dump": "pg_dump --format=custom --compress=0", "load": "pg_restore --clean --if-exists -1 -d postgres"},
    "pause": {"consistency": "pause"},
}
_FILE = """\
services:
  db:
    image: {image}
    environment: {{PGHOST: 127.0.0.1, PATH: &path "/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin:/bin"}}
    healthcheck: {{test: [CMD, pg_isready], interval: 2s, start_period: 3m}}
    volumes: ["data:/data"]
    deploy: {{placement: {{constraints: [node.role == worker]}}}}
  client:
    image: {image}
    init: true
    stop_signal: SIGTERM
    environment: {{PGHOST: db, PATH: *path}}
    tmpfs: [/data]
    command:
      - sh
      - -c
      - >-
        while sleep 0.2; do
        printf '%s\\n' 'insert into rows values (random() * 1e18) returning id \\watch 0.02'
        | timeout 3 psql -qAt >>/acknowledged; done
    deploy: {{placement: {{constraints: [node.role == manager]}}}}
volumes:
  data: {{x-backup: {policy}}}
"""


def cluster_with_target(
    testbed: Testbed, nodes: int, images: Sequence[str], managers: int = 1
) -> tuple[Swarm, S3Server]:
    """Make a new cluster, and its target `offsite` on one more host."""
    *hosts, outside = testbed.renew(nodes + 1, images)
    swarm, server = Swarm(hosts, managers), S3Server(outside)
    server.create()
    swarm.form()
    swarm.cli("backup-target", "add", "offsite", server.url, *server.flags())
    return swarm, server


@dataclass(frozen=True)
class Outcome:
    """One round. `owed` rows were acknowledged before the backup was asked for."""

    lost: Host
    owed: int
    missing: int
    restore_s: float
    said: str


class Drill:
    """The stack `shop`: a database on a worker, and a client on the manager that notes each acknowledged row."""

    def __init__(self, testbed: Testbed, swarm: Swarm) -> None:
        self._testbed, self._swarm = testbed, swarm
        self._after_backups: set[str] = set()  # rows that earlier rounds lost by right

    def deploy(self, method: str) -> None:
        file = self._swarm.hosts[0].folder / "compose.yaml"
        file.write_text(_FILE.format(image=POSTGRES_IMAGE, policy=json.dumps(METHODS[method])))
        self._cli("-p", "shop", "-f", str(file), "up")

    def back_up(self) -> set[str]:
        """Take a backup under writes. Return the rows that it must have."""
        self.wait_for_writes()
        owed = self._acknowledged() - self._after_backups
        self._cli("backups", "run", "shop_data")
        return owed

    def lose_machine(self) -> Outcome:
        """Back up, destroy the database's host with its disk, restore, and count."""
        owed, lost = self.back_up(), self._container("db")[0]
        lost.destroy()
        self._swarm.wait_ready(len(self._swarm.hosts) - 1, DEADLINE_S)
        began = time.monotonic()
        said = self._cli("backups", "restore", "--from-node", lost.name, "--yes")
        acknowledged, rows = self._acknowledged(), self.rows()
        self._after_backups = acknowledged - rows
        return Outcome(lost, len(owed), len(owed - rows), time.monotonic() - began, said)

    def replace(self, lost: Host) -> None:
        """Put a blank machine in the place of a destroyed one."""
        self._cli("node", "rm", lost.name)
        self._testbed.up(len(self._swarm.hosts), images=[POSTGRES_IMAGE])
        self._swarm.form()

    def rows(self) -> set[str]:
        self._swarm.wait(lambda: bool(self._exec("db", "pg_isready")), "an answer of the database", DEADLINE_S)
        return set(self._exec("db", "psql", "-Atc", "table rows").split())

    def wait_for_writes(self) -> None:
        before = self._acknowledged()
        self._swarm.wait(lambda: self._acknowledged() > before, "a new row", DEADLINE_S)

    def _acknowledged(self) -> set[str]:
        noted = self._exec("client", "sh", "-c", "touch /acknowledged; cat /acknowledged")
        return set(noted.rpartition("\n")[0].split())

    def _exec(self, service: str, *command: str) -> str:
        host, container = self._container(service)
        return host.run(["docker", "exec", container, *command]).stdout

    def _container(self, service: str) -> tuple[Host, str]:
        found: list[tuple[Host, str]] = []

        def runs() -> bool:
            for host in filter(Host.powered, self._swarm.hosts):
                named = (entry for entry in host.engine.containers() if f"shop_{service}." in entry["Names"][0])
                found.extend((host, entry["Id"]) for entry in named)
            return bool(found)

        self._swarm.wait(runs, f"a container of {service}", DEADLINE_S)
        (only,) = found
        return only

    def _cli(self, *words: str) -> str:
        done = self._swarm.cli(*words, timeout_s=DEADLINE_S)
        return done.stdout + done.stderr
