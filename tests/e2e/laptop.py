"""A user who sets up machines over ssh, and what goes wrong on them."""

import contextlib
import json
import re
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from swarm_api.releases import VERSION

from testbed import artifacts
from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.machine import Machine
from testbed.process import run

_PAGE = CHECKOUT / "docs/start/machines.md"
#: Kills the processes of sshd through which the script was started; the listener is a child of init.
HANG_UP = """
pid=$$
while parent=$(ps -o ppid= $pid) && [ $parent -gt 1 ]; do
    case $(ps -o comm= $pid) in sshd*) session="$session $pid" ;; esac
    pid=$parent
done
kill -9 $session
"""


@dataclass(frozen=True)
class Laptop:
    """A host with ssh and swarm-cli; its commands run in `folder`, where the package is."""

    host: Host
    folder: Path

    def run(self, line: str, *, code: int = 0, stdin: str = "") -> "subprocess.CompletedProcess[str]":
        """Run a line of the shell, which must end with `code`."""
        done = self.host.run(["env", "-C", self.folder, "sh", "-c", line], check=False, stdin=stdin, timeout_s=600)
        print(f"$ {line}\n{done.stderr}{done.stdout}")
        assert done.returncode == code, done.stderr
        assert not re.search("SWMTKN|SWMKEY|PRIVATE KEY|Traceback|Unexpected", done.stdout + done.stderr)
        return done

    def documented(self, line: str) -> "subprocess.CompletedProcess[str]":
        """Run a line that the documentation has."""
        assert re.search(rf"^{re.escape(line)}( +#|$)", _PAGE.read_text(), re.MULTILINE)
        return self.run(line)

    def errors(self, arguments: str, *, code: int = 1, stdin: str = "") -> dict[str, str]:
        """What a `swarm-cli cluster` that fails says of each machine, by its host name."""
        said = self.run(f"swarm-cli cluster {arguments}", code=code, stdin=stdin).stderr
        return dict(re.findall(r"^Error: \w+@([\w.]+): (.*)", said, re.MULTILINE))

    def nodes(self) -> list[str]:
        """`n1 manager` for each node."""
        nodes = json.loads(self.host.run(["swarm-cli", "node", "ls", "--format", "json"]).stdout)["nodes"]
        return sorted(f"{node['description']['hostname']} {node['spec']['role']}" for node in nodes)


def relabelled_package(version: str, folder: Path) -> None:
    """Write our package under another number into the folder; much faster than building it."""
    with tempfile.TemporaryDirectory() as tree:
        run(["dpkg-deb", "--raw-extract", artifacts.deb(), tree])
        for file in (Path(tree, "DEBIAN/control"), *Path(tree).rglob("swarm_api/releases.py")):
            file.write_text(file.read_text().replace(VERSION, version))
        run(["dpkg-deb", "-Znone", "--build", tree, folder])


def containers(machines: list[Machine]) -> list[str]:
    """The ids of those that run."""
    return sorted(found for one in machines for found in one.shell("docker ps -q").stdout.split())


def before_next(machine: Machine, program: str, script: str, arguments: str = "*") -> None:
    """Run a script when the program is next called with arguments that match the pattern."""
    shim = machine.path(f"/usr/local/bin/{program}")
    once = f'[ -e $0.due ] && case "$*" in {arguments}) rm $0.due\n{script}\nesac'
    shim.write_text(f'#!/bin/sh\n{once}\nexec /usr/bin/{program} "$@"\n')
    shim.chmod(0o755)
    Path(f"{shim}.due").touch()


@contextlib.contextmanager
def replaced(file: Path, text: str) -> Iterator[None]:
    """A file with another content, for a while."""
    before = file.read_text()
    file.write_text(text)
    try:
        yield
    finally:
        file.write_text(before)


@contextlib.contextmanager
def small_disk(machine: Machine, folder: str) -> Iterator[None]:
    """A folder with room for a megabyte, for a while."""
    machine.shell(f"mount --mkdir -t tmpfs -o size=1m tmpfs {folder}")
    try:
        yield
    finally:
        machine.shell(f"umount {folder}")
