"""A stack of the previous release with each form that a project's path can have, for the test of the upgrade."""

import os
from collections.abc import Callable
from subprocess import CompletedProcess

from swarm_api.spec.archives import MAX_ARCHIVE_BYTES

from testbed.process import checked
from tests.e2e.upgrading import Upgrading

COMPOSE = """
x-idle: &idle {image: "busybox:local", command: sleep 9999, init: true}
services:
  copies:
    <<: *idle
    volumes:
      - ./conf:/m/conf:ro
      - ./app.conf:/m/app.conf:ro
      - ./users.json:/m/users.json
      - {type: bind, source: ./cache, target: /m/cache, x-any-node: true}
  unwritten:
    <<: *idle
    volumes: ["./site:/m/site"]
    deploy: {replicas: 2}
  written:
    <<: *idle
    volumes:
      - ./code:/m/code
      - ./code/uploads:/m/uploads
      - ./empty:/m/empty
      - ./large:/m/large
      - ./on-node:/m/on-node:ro
      - {type: bind, source: ./dist, target: /m/dist, x-files: checkout}
      - {type: bind, source: ./state, target: /m/state, x-files: cluster}
      - {type: bind, source: ./notes, target: /m/notes, x-files: cluster}
"""
FILES = ("conf/a", "app.conf", "users.json", "cache/a", "site/a", "code/a", "dist/a", "state/a", "notes")
LARGE_FILES = ("large/a", "on-node/a")
WRITE = "for to in code/new uploads/new empty/new large/new dist/new state/new; do echo new >> /m/$to; done"
LIST = "find /m -type f | sort | xargs md5sum"


class PathForms:
    """The project `forms`, and what the engines have for it."""

    def __init__(self, cluster: Upgrading) -> None:
        self._cluster = cluster
        self._folder = cluster.swarm.hosts[0].folder / "forms"
        self._first_sight = self._folder.with_suffix(".txt")

    def begin(self) -> None:
        """Deploy it with the old client, write to its folders, and note what the containers see."""
        for name in (*FILES, *LARGE_FILES):
            (self._folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self._folder / name).write_text(name)
        for name in LARGE_FILES:
            os.truncate(self._folder / name, MAX_ARCHIVE_BYTES + 1)
        (self._folder / "compose.yaml").write_text(COMPOSE)
        self.up(self._cluster.old_cli)
        checked(self._cluster.old_cli("exec", "forms_written", "sh", "-c", WRITE), "the writes")
        self._first_sight.write_text(self.seen())

    def up(self, cli: Callable[..., CompletedProcess[str]]) -> None:
        """Deploy the unchanged project."""
        checked(cli("-f", str(self._folder / "compose.yaml"), "up", "-d", "--wait"), "up")

    def seen(self) -> str:
        """List the running containers, their starts, and the digests of their files."""
        lines = [" ".join(container) for container in sorted(self._cluster.containers("forms_"))]
        for host in self._cluster.swarm.hosts:
            ids = sorted(one["Id"] for one in host.engine.containers() if one["Names"][0].startswith("/forms_"))
            lines += [host.run(["docker", "exec", container, "sh", "-c", LIST]).stdout for container in ids]
        return "\n".join(lines)

    def seen_at_first(self) -> str:
        """Return that list as it was before the upgrade."""
        return self._first_sight.read_text()
