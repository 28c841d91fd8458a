"""The progress of services: live on a terminal, a line for each new task when piped.

It goes to standard error; standard output has only the command's result.
"""

import re
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol, Self

from swarm_api.client.errors import NotConvergedError, TasksFailedError, UpdateStoppedError
from swarm_api.client.waiting import Convergence

from swarm_cli.render.output import echo
from swarm_cli.render.text import Cell, Column, Table, rich_table

if TYPE_CHECKING:
    from rich.constrain import Constrain

_BAR = 20
_LONG_WAIT_S = 8.0  # without a line; an ordinary start and its monitor time take less
_STEADY_S = 2.0  # a reason that lasts for less is only a step of a start
_VERY_LONG_WAIT_S = 30.0  # then a reason that keeps changing is printed too
_NUMBERS = re.compile(r"\d[\d.]*( ?[kKMG]?i?B)?")
_CTRL_C = "^C"  # what the terminal adds to the last line; in a full line it would shift what is redrawn


class Progress(Protocol):
    """Shows the progress of services; a context manager."""

    def __enter__(self) -> Self: ...
    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None: ...
    def show(self, services: Sequence[Convergence]) -> None:
        """Show the current progress."""


def progress(*, quiet: bool, clock: Callable[[], float] = time.monotonic) -> Progress:
    """The progress display for standard error."""
    if quiet:
        return _Silent()
    return _Live() if sys.stderr.isatty() else _Lines(clock)


class _Silent:
    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        return

    def show(self, services: Sequence[Convergence]) -> None:
        del services


class _Lines(_Silent):
    """Prints a line for each new task, and what a long wait is for."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._logs: dict[str, _ServiceLog] = {}

    def show(self, services: Sequence[Convergence]) -> None:
        now = self._clock()
        for service in services:
            self._logs.setdefault(service.service_id, _ServiceLog(now)).show(service, now)


class _ServiceLog:
    """The lines about one service. Each reason is printed once, also if its tasks crash in a loop."""

    def __init__(self, now: float) -> None:
        self._printed: set[str] = set()
        self._printed_at = now
        self._most_running = 0
        self._reason = ""
        self._reason_since = now

    def show(self, service: Convergence, now: float) -> None:
        if service.waiting_for != self._reason:
            self._reason, self._reason_since = service.waiting_for, now
        patience_s = _LONG_WAIT_S if now - self._reason_since >= _STEADY_S else _VERY_LONG_WAIT_S
        if service.done:
            self._print(f"{service} ({_last_word(service)})", now)
        elif service.running > self._most_running and not service.is_settling:
            self._most_running = service.running
            self._print(f"{service.name}: {service.count}", now)
        elif now - self._printed_at >= patience_s and not service.is_settling:
            self._print(str(service), now, _gist(service))

    def _print(self, line: str, now: float, gist: str = "") -> None:
        if (gist or line) not in self._printed:
            self._printed.add(gist or line)
            self._printed_at = now
            echo(line, err=True)


def _gist(service: Convergence) -> str:
    """Return what a reason shares with its repetitions, which differ in steps of a restart, in bytes or in times."""
    if service.latest_failure and service.latest_failure in service.waiting_for:
        return _NUMBERS.sub("", service.latest_failure)
    return _NUMBERS.sub("", service.waiting_for)


class _Live(_Silent):
    """A table that is redrawn in place."""

    def __init__(self) -> None:
        from rich.console import Console
        from rich.live import Live

        self._live: Any = Live(console=Console(stderr=True, highlight=False), refresh_per_second=12, transient=False)
        self._services: Sequence[Convergence] = ()

    def __enter__(self) -> Self:
        self._live.__enter__()
        return self

    def __exit__(self, *details: object) -> None:
        if isinstance(error := details[1], NotConvergedError | TasksFailedError | UpdateStoppedError):
            named = {word.rstrip(".") for word in re.findall(r"[\w.-]+", str(error))}  # it gives their reasons
            self.show([replace(one, waiting_for="see below") if one.name in named else one for one in self._services])
        self._live.__exit__(*details)

    def show(self, services: Sequence[Convergence]) -> None:
        self._services = services
        self._live.update(redrawable(progress_table(services), self._live.console.width))


def redrawable(table: Table, terminal_width: int) -> "Constrain":
    """The table for a live display."""
    from rich.constrain import Constrain

    width = terminal_width - len(_CTRL_C)
    return Constrain(rich_table(table, width), width)


def _last_word(service: Convergence) -> str:
    if service.since_start:
        return "has failed since its start"
    return "started" if service.has_only_started else "done"


def bar(done: int, total: int) -> str:
    """A progress bar; it is full when there is nothing to do."""
    filled = _BAR * min(done, total) // total if total else _BAR
    return "━" * filled + "╌" * (_BAR - filled)


def progress_table(services: Sequence[Convergence]) -> Table:
    """A line for each service: a progress bar, and why it is waiting."""
    table = Table((Column("SERVICE"), Column("", False), Column("TASKS"), Column("", may_wrap=True)))
    for one in services:
        style = "green" if one.done else "yellow"
        note = Cell("converged", "green") if one.done else Cell(one.waiting_for or "starting", "yellow")
        table.add(
            one.name,
            Cell(bar(one.running, one.wanted), style),
            one.count,
            note,
        )
    return table
