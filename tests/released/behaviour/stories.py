"""Reads the command lines of stories.yaml, and runs them on a host."""

import contextlib
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

import yaml

from testbed import fork_server
from testbed.cluster import Testbed
from testbed.errors import TestbedError
from testbed.host import Host
from testbed.process import wait_until
from testbed.swarm import Swarm

_SHELL_SYNTAX = frozenset("|<>$;&")
_PROBE_FUNCTIONS = """
running() { docker ps --filter "name=^$1" --format '{{.Names}}' | cut -d. -f1 | sort; }
inside() { name=$1; shift; docker exec "$(docker ps -q --filter "name=^$name" | head -1)" "$@"; }
volumes() { docker volume ls -q --filter "name=^$1" | sort; }
digests() { for name; do env -C "$(docker volume inspect -f '{{.Mountpoint}}' "$name")" sh -c 'md5sum *'; done; }
printed() { for word; do grep -oF -e "$word" out | head -1; done; }
"""


@dataclass(frozen=True)
class Line:
    """A command line, and the shell command that prints its effect."""

    story: str
    command: str
    probe: str

    @property
    def name(self) -> str:
        return f"{self.story}: {self.command}"

    @property
    def reads_output(self) -> bool:
        """Whether the probe looks at what the line printed, which no wait changes."""
        return not {"out", "printed"}.isdisjoint(self.probe.split())


@dataclass(frozen=True)
class Story:
    """Lines that run in order, in a folder with these files."""

    name: str
    since: str
    files: dict[str, str]
    lines: list[Line]


def read_stories() -> list[Story]:
    stories = []
    for name, written in yaml.safe_load(Path(__file__).with_name("stories.yaml").read_text()).items():
        lines = []
        for text in written["lines"].splitlines():
            command, _, probe = text.partition(" => ")
            lines.append(Line(name, command.strip(), probe.strip()))
        stories.append(Story(name, written["since"], written.get("files", {}), lines))
    return stories


def new_host(testbed: Testbed) -> Host:
    (host,) = testbed.renew(1, ["busybox:local"])
    return host


def start_cluster(host: Host) -> Swarm:
    """Make a cluster of one node with whatever release the host has."""
    swarm = Swarm([host])
    host.run(["swarm-cli", "init", "--advertise-addr", host.address])
    swarm.wait(lambda: "Ready" in swarm.cli("node", "ls").stdout, "a ready node", 60)
    return swarm


class Terminal:
    """Root's shell on the host, in the folder of a story."""

    def __init__(self, host: Host, story: Story) -> None:
        self._host = host
        self._folder = host.folder / "stories" / story.name
        self._folder.mkdir(parents=True)
        for name, text in story.files.items():
            (self._folder / name).write_text(text)

    def run(self, line: Line) -> subprocess.CompletedProcess[str]:
        """Run the line, and keep its output for the probe."""
        program, *words = shlex.split(line.command, comments=True)
        is_plain = program == "swarm-cli" and _SHELL_SYNTAX.isdisjoint(line.command)
        if is_plain and fork_server.is_enabled():
            with contextlib.chdir(self._folder):  # a fork starts much sooner, and in our folder
                done = Swarm([self._host]).cli(*words, check=False)
        else:
            done = self._shell(line.command)
        (self._folder / "out").write_text(done.stdout)
        return done

    def effect(self, line: Line) -> str:
        """Return the words that the line's probe prints now."""
        if not line.probe:
            return ""
        return " ".join(self._shell(_PROBE_FUNCTIONS + line.probe).stdout.split())

    def _shell(self, script: str) -> subprocess.CompletedProcess[str]:
        return self._host.run(["env", "-C", self._folder, "sh", "-c", script], check=False, stdin="")


def awaited_effect(terminal: Terminal, line: Line, wanted: str) -> str:
    """Return the wanted effect as soon as it shows, or else the one that the line had instead."""
    if not line.reads_output:
        with contextlib.suppress(TestbedError):
            wait_until(lambda: terminal.effect(line) == wanted, line.name, 30, period_s=0.3)
            return wanted
    return terminal.effect(line)
