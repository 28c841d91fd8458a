"""Reads the command lines of stories.yaml, and runs them on a host."""

import contextlib
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import yaml

from testbed import fork_server
from testbed.cluster import Testbed
from testbed.errors import TestbedError
from testbed.git_server import GitServer
from testbed.host import Host
from testbed.process import wait_until
from testbed.swarm import INIT, Swarm

_IMAGES = ["busybox:local"]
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
    files: dict[str, str]
    lines: list[Line]
    needs_second_node: bool
    needs_git_server: bool


def read_stories() -> list[Story]:
    stories = []
    for name, written in yaml.safe_load(Path(__file__).with_name("stories.yaml").read_text()).items():
        lines = []
        for text in written["lines"].splitlines():
            command, _, probe = text.partition(" => ")
            lines.append(Line(name, command.strip(), probe.strip()))
        files, needs = written.get("files", {}), written.get("needs", [])
        stories.append(Story(name, files, lines, "second node" in needs, "git server" in needs))
    return stories


def new_host(testbed: Testbed) -> Host:
    (host,) = testbed.renew(1, _IMAGES)
    return host


def start_cluster(host: Host) -> Swarm:
    """Make a cluster of one node."""
    swarm = Swarm([host])
    host.run([*INIT, "--advertise-addr", host.address])
    swarm.wait(lambda: "Ready" in swarm.cli("node", "ls").stdout, "a ready node", 60)
    return swarm


class Terminal:
    """Root's shell on the first host, in the folder of a story."""

    def __init__(self, testbed: Testbed, folder: Path) -> None:
        self._testbed, self._host, self._folder = testbed, testbed.hosts[0], folder

    def run(self, line: Line) -> subprocess.CompletedProcess[str]:
        """Run the line, and keep its output for the probe."""
        program, *words = shlex.split(line.command, comments=True)
        is_plain = program == "swarm-cli" and _SHELL_SYNTAX.isdisjoint(line.command)
        if program == "power-off":
            self._testbed.host(*words).power_off()
            done = subprocess.CompletedProcess(line.command, 0, "", "")
        elif is_plain and fork_server.is_enabled():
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


@contextlib.contextmanager
def open_terminal(testbed: Testbed, story: Story) -> Iterator[Terminal]:
    """Provide the story's files and what it needs."""
    host = testbed.hosts[0]
    folder = host.folder / "stories" / story.name
    folder.mkdir(parents=True)
    with contextlib.ExitStack() as provided:
        if story.needs_second_node:
            provided.enter_context(_second_node(testbed))
        if story.needs_git_server:
            server = provided.enter_context(GitServer(folder / "git", host))
            server.be_trusted_by([host])
            (folder / "git/url").write_text(server.https_url)
        for name, text in story.files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        yield Terminal(testbed, folder)


@contextlib.contextmanager
def _second_node(testbed: Testbed) -> Iterator[None]:
    first, second = testbed.up(2, images=_IMAGES)
    swarm = Swarm([first, second], managers=1)
    try:
        swarm.form()
        yield
    finally:
        second.destroy()
        swarm.cli("node", "rm", "--force", second.name, check=False)


def awaited_effect(terminal: Terminal, line: Line, wanted: str) -> str:
    """Return the wanted effect as soon as it shows, or else the one that the line had instead."""
    if not line.reads_output:
        with contextlib.suppress(TestbedError):
            wait_until(lambda: terminal.effect(line) == wanted, line.name, 30, period_s=0.3)
            return wanted
    return terminal.effect(line)
