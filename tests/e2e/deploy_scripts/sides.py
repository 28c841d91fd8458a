"""Plays a script under docker compose or on a cluster, and asks PostgreSQL and the engines what it has done."""

import contextlib
import itertools
import json
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from testbed.clients import ENGINE_SOCKET, Docker
from testbed.engine import EngineError
from testbed.host import Host
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.process import wait_until
from testbed.registry import Registry
from tests.e2e.deploy_scripts.scripts import Script, write_project

TIMEOUT_S = 400  # it only ends a hang
_PSQL = "/usr/lib/postgresql/15/bin/psql"
_TABLE = "create table deeds (id serial, at timestamptz default now(), script text, host text, kind text, text text)"
# The one word that a user changes is this function. It also notes each command's exit code.
_PRELUDE = """set -e
exec 2>&1
docker() { shift; code=0; $COMPOSE "$@" || code=$?; echo "$* => $code" >> "$COMMANDS"; return $code; }
"""


class Outside:
    """The PostgreSQL that is the witness of both sides, and their registry."""

    def __init__(self, host: Host, folder: Path) -> None:
        self.host = host
        self.registry = Registry(host, 5000, folder)
        self.registry.start(tls=True)
        self._docker = Docker(host, socket=ENGINE_SOCKET, has_buildx=False)
        self._docker("run", "--detach", "--name", "witness", "--network", "host", POSTGRES_IMAGE)
        wait_until(lambda: not self._docker.attempt(*self._psql(_TABLE)).returncode, "PostgreSQL", TIMEOUT_S, 0.5)

    def rows(self, key: str) -> list[dict]:
        """Return what a script's containers have reported, in order."""
        query = f"select coalesce(json_agg(deeds order by id), '[]') from deeds where script = '{key}'"
        return json.loads(self._docker(*self._psql(query)))

    def publish(self, folder: Path, image: str) -> None:
        """Build and push an image, and leave no copy that would spare a pull."""
        self._docker("build", "--tag", image, folder)
        self._docker("push", image)
        self._docker("rmi", "--no-prune", image)

    def _psql(self, query: str) -> list[str]:
        return ["exec", "witness", _PSQL, "-h", "127.0.0.1", "-Atc", query]


@dataclass(frozen=True)
class Side:
    """Where scripts run: on the first of these hosts, with this in place of `docker compose`."""

    name: str
    hosts: Sequence[Host]
    compose: Sequence[str | Path]


@dataclass(frozen=True, order=True)
class Server:
    """A running container: the row that it wrote at its start, and whether this run of the script has started it."""

    row: str
    is_new: bool


@dataclass(frozen=True)
class Outcome:
    """What one run of a script has done."""

    exit_code: int
    commands: list[str]  #: with their exit codes; those of a loop count once
    seen: str
    deeds: list[str]  #: the rows of migrations and the like, in order
    servers: list[Server]
    output: str = field(compare=False, repr=False, default="")


class Project:
    """A script's project on one side."""

    def __init__(self, script: Script, side: Side, outside: Outside) -> None:
        self._script, self._side, self._outside = script, side, outside
        self._key = f"{side.name}/{script.name}"
        self._folder = side.hosts[0].folder / "projects" / script.name
        self._images = f"{outside.registry.address}/{self._key}"
        self._release = 0
        self._earlier_rows = self._observed_rows = 0
        self._exit_code, self._output = 0, ""

    def deploy(self, release: int) -> None:
        """Run the script for this release."""
        write_project(self._folder, self._script, release, key=self._key, witness=self._outside.host.address)
        if self._script.from_registry:
            for image in ("app",) if self._release else ("app", "base"):
                self._outside.publish(self._folder / image, f"{self._images}/{image}")
        self._release = release
        self._run(self._script.lines)

    def remove(self) -> None:
        """Take the project down by its name."""
        self._run(f"cd ..\ndocker compose -p {self._script.name} down --volumes --remove-orphans")

    def outcome(self) -> tuple[Outcome, bool]:
        """Return what the last run has done so far, and whether each running container has become a server."""
        containers = list(self._containers())
        rows = self._outside.rows(self._key)
        self._observed_rows = len(rows)
        new_rows = rows[self._earlier_rows :]
        starts = [row for row in rows if row["kind"] == "start" and any(_is_by(row, one) for one in containers)]
        commands = (self._folder / "commands").read_text().splitlines()
        outcome = Outcome(
            self._exit_code,
            [command for command, _ in itertools.groupby(commands)],
            (self._folder / "seen").read_text(),
            [row["text"] for row in new_rows if row["kind"] == "deed"],
            sorted(Server(row["text"], row in new_rows) for row in starts),
            self._output,
        )
        return outcome, len(starts) == len(containers)

    def _run(self, lines: str) -> None:
        self._earlier_rows = self._observed_rows  # so a row that comes late counts for the next run
        for name in ("commands", "seen"):
            (self._folder / name).write_text("")
        settings = {
            "COMPOSE": shlex.join(map(str, self._side.compose)),
            "COMMANDS": self._folder / "commands",
            "SCRIPT": self._key,
            "RELEASE": self._release,
            "IMAGES": self._images,
        }
        shell = ["env", "-C", self._folder, *(f"{name}={value}" for name, value in settings.items()), "sh", "-c"]
        done = self._side.hosts[0].run([*shell, _PRELUDE + lines], check=False, stdin="", timeout_s=TIMEOUT_S)
        self._exit_code, self._output = done.returncode, done.stdout

    def _containers(self) -> Iterator[dict]:
        for host in self._side.hosts:
            for listed in host.engine.containers(label=f"script={self._key}"):
                with contextlib.suppress(EngineError):  # it is gone
                    yield host.engine.request("GET", f"/containers/{listed['Id']}/json")


def _is_by(row: dict, container: dict) -> bool:
    """A restart under docker compose keeps the container, so the time counts too. `StartedAt` may be after the row."""
    earliest = max(map(datetime.fromisoformat, (container["Created"], container["State"]["FinishedAt"])))
    return row["host"] == container["Config"]["Hostname"] and datetime.fromisoformat(row["at"]) >= earliest
