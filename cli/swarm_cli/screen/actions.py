"""What keys do with the selected row: each runs a command of swarm-cli, as one would type it."""

import shlex
import signal
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from swarm_api.objects_pb2 import Node, Service, Task

from swarm_cli.errors import EXIT_INTERRUPTED
from swarm_cli.render.output import echo
from swarm_cli.render.usage import Line
from swarm_cli.session import Session

#: By kind and key, the command; what names the row is added.
_COMMANDS: dict[type, dict[str, tuple[str, ...]]] = {
    Node: {"l": ("node", "logs", "-f", "--tail", "100"), "d": ("node", "inspect")},
    Service: {
        "l": ("service", "logs", "-f", "--tail", "100"),
        "s": ("exec", "-it"),
        "d": ("service", "inspect"),
        "r": ("service", "restart"),
    },
    Task: {
        "l": ("task", "logs", "-f", "--tail", "100"),
        "s": ("exec", "-it"),
        "d": ("task", "inspect"),
        "r": ("task", "restart"),
    },
}


def command_for(key: str, row: Any) -> tuple[str, ...]:
    """The arguments of swarm-cli for a key and a row; empty when the key means nothing there."""
    kind, name = (Task, row.use.task_id) if isinstance(row, Line) else (type(row), getattr(row, "id", ""))
    words = _COMMANDS.get(kind, {}).get(key, ())
    if key == "s" and words:  # with the id: for 'exec', a name may mean another service in a compose file's folder
        return (*words, name, "sh")
    if isinstance(row, Service):
        name = row.spec.annotations.name
    return (*words, name) if words else ()


class Commands(Protocol):
    """Runs commands of swarm-cli for the cluster that is shown."""

    def text(self, arguments: Sequence[str]) -> str:
        """The command as one would type it."""

    def output(self, arguments: Sequence[str]) -> str:
        """What the command prints."""

    def run(self, arguments: Sequence[str]) -> None:
        """Give the terminal to the command until it ends."""


@dataclass(frozen=True, slots=True)
class OwnCommands:
    """Runs them in processes of their own, with the global options of this one."""

    session: Session

    def text(self, arguments: Sequence[str]) -> str:
        return shlex.join(("swarm-cli", *self._options(), *arguments))

    def output(self, arguments: Sequence[str]) -> str:
        done = subprocess.run(self._command(arguments), capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def run(self, arguments: Sequence[str]) -> None:
        echo(f"$ {self.text(arguments)}")
        before = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is for the command
        try:
            code = subprocess.run(self._command(arguments), check=False).returncode
        finally:
            signal.signal(signal.SIGINT, before)
        is_left_by_user = code == EXIT_INTERRUPTED or (code == 0 and arguments[0] == "exec")
        if not is_left_by_user:  # the list would cover the output before it is read
            echo("Press Enter to return.", nl=False)
            sys.stdin.readline()

    def _options(self) -> list[str]:
        session = self.session
        given = [("--manager", manager) for manager in session.managers]
        named = (("--context", session.context), ("--state-dir", session.state_dir), ("--run-dir", session.run_dir))
        return [word for name, value in (*given, *named) if value for word in (name, value)]

    def _command(self, arguments: Sequence[str]) -> list[str]:
        return [sys.executable, "-c", "from swarm_cli.main import main; main()", *self._options(), *arguments]
