"""PostgreSQL with a client that notes each row that was acknowledged, and the checks of both."""

import re
import shlex
import subprocess
from pathlib import Path

from testbed.host import Host
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.swarm import Document, Swarm

DEADLINE_S = 180
_PSQL = "/usr/lib/postgresql/15/bin/psql"
#: Only the first replica listens on the client's port, so a further one must get none of the rows.
_FILE = """\
services:
  {name}:
    image: {image}
    environment: {{REVISION: "{revision}", PGPORT: "543{{{{.Task.Slot}}}}"}}
    networks: {{default: {{aliases: [database]}}}}
    volumes: [{mount}]
    deploy:
      placement: {{constraints: [node.role == worker]}}
      update_config: {{order: start-first, monitor: 1s}}
      rollback_config: {{order: start-first, monitor: 1s}}
  client:
    image: {image}
    init: true
    stop_signal: SIGTERM
    environment: {{PGHOST: database, PGPORT: 5431}}
    command:
      - sh
      - -c
      - >-
        while sleep 0.3; do row=$$((row + 1));
        timeout 5 {psql} -qc "insert into rows values ($$row)" && echo $$row >>/acknowledged; done
    deploy: {{placement: {{constraints: [node.role == manager]}}}}
volumes:
  data: {{name: "{project}-data-{{{{.Task.Slot}}}}"}}
"""


class CountedRows:
    """The project. Its database has a named volume, or only the VOLUME of its image."""

    def __init__(self, swarm: Swarm, folder: Path, *, is_named: bool) -> None:
        self.swarm, self.is_named = swarm, is_named
        self.project = "named" if is_named else "anonymous"
        self.name, self.revision = "db", 0
        self.backup = folder / "backup.tar.gz"
        self._file = folder / "compose.yaml"

    @property
    def service(self) -> str:
        return f"{self.project}_{self.name}"

    def cli(self, *words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        project = () if words[0] in ("node", "service", "volume") else ("-p", self.project, "-f", self._file)
        return self.swarm.cli(*project, *words, check=check, timeout_s=DEADLINE_S)

    def up(self, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        self._write_file()
        return self.cli("up", *flags, check=check)

    def deploy_without_waiting(self) -> None:
        """Unlike `up --detach`, this returns before an update has worked."""
        self._write_file()
        self.swarm.cli("stack", "deploy", "--detach", "-c", self._file, self.project)

    def _write_file(self) -> None:
        mount = "'data:/data'" if self.is_named else ""
        self._file.write_text(_FILE.format(**vars(self), image=POSTGRES_IMAGE, psql=_PSQL, mount=mount))

    def task(self) -> Document:
        """Return the newest task of the first replica."""
        tasks = self.swarm.ask("service", "ps", self.service)["tasks"]
        return max((task for task in tasks if int(task["slot"]) == 1), key=lambda task: task["meta"]["created_at"])

    def volume(self) -> str:
        source: str = self.task()["spec"]["container"]["mounts"][0]["source"]
        return source.replace("{{.Task.Slot}}", "1")

    def rows(self, slot: int = 1) -> set[str]:
        """Wait until the replica answers, and return its rows."""
        answers = []

        def ask() -> bool:
            answers.append(self.cli("exec", f"{self.name}.{slot}", _PSQL, "-h", "/tmp", "-Atc", "table rows").stdout)
            return True

        self.swarm.wait(ask, f"an answer of replica {slot}", DEADLINE_S)
        return set(answers[0].split())

    def check(self) -> int:
        """Assert that the database takes rows, has all acknowledged ones, and never ran twice. Return their count."""
        before = self._acknowledged()
        self.swarm.wait(lambda: self._acknowledged() > before, "a new row", DEADLINE_S)
        acknowledged = self._acknowledged()
        assert not acknowledged - self.rows(), "acknowledged rows are lost"
        assert "second-writers" not in self.cli("exec", f"{self.name}.1", "ls", "/data").stdout
        return len(acknowledged)

    def _acknowledged(self) -> set[str]:
        return set(self.cli("exec", "client.1", "sh", "-c", "touch /acknowledged; cat /acknowledged").stdout.split())

    def reason_to_wait(self) -> str:
        """Wait until the database says that it lacks its data; fail if it runs."""

        def says_why() -> bool:
            status = self.task()["status"]
            assert status["state"] != "running", "it started without its data"
            return "swarm-cli" in status.get("err", "")

        self.swarm.wait(says_why, "a reason with a remedy", DEADLINE_S)
        return str(self.task()["status"]["err"])

    def follow(self, said: str, verb: str, node: Host) -> None:
        """Run the command that a message names, as it is printed."""
        command = re.search(rf"'swarm-cli ({verb} [^']+)'", said)
        assert command, f"no '{verb}' in: {said}"
        blanks = {"NODE": node.name, "FILE": str(self.backup)}
        self.cli(*(blanks.get(word, word) for word in shlex.split(command[1])))
