"""The progress of work on machines, on standard error: live on a terminal, a line for each change when piped.

When piped, the steps that still run are also repeated from time to time, because an installation takes minutes.
"""

import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self

from swarm_cli.render.output import echo, one_line
from swarm_cli.render.progress import bar, redrawable
from swarm_cli.render.text import Cell, Column, Table

if TYPE_CHECKING:
    from rich.live import Live


@dataclass(slots=True)
class _Row:
    steps: int
    done: int = 0
    text: str = "waiting"
    style: str = "dim"
    spent_s: float = 0.0  # on the steps that ended
    since_s: float | None = None  # when the current one began

    def elapsed_s(self) -> float:
        since_s = self.since_s
        return self.spent_s + (0.0 if since_s is None else time.monotonic() - since_s)


class MachineProgress:
    """A context manager that shows machines with so many steps each; every machine may have a thread of its own."""

    def __init__(self, steps: Mapping[str, int], repeat_after_s: float = 20) -> None:
        self._rows = {name: _Row(count) for name, count in steps.items() if count}
        self._live: Live | None = None
        self._ended = threading.Event()
        self._repeater = threading.Thread(target=self._repeat_long_steps, args=(repeat_after_s,), daemon=True)

    def __enter__(self) -> Self:
        if sys.stderr.isatty():
            from rich.console import Console
            from rich.live import Live

            console = Console(stderr=True, highlight=False)
            self._live = Live(console=console, get_renderable=lambda: redrawable(self._table(), console.width))
            self._live.start()
        else:
            self._repeater.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._live is not None:
            self._live.stop()
        else:
            self._ended.set()
            self._repeater.join()
        echo(err=True)

    @contextlib.contextmanager
    def step(self, name: str, title: str) -> Iterator[Callable[[str], None]]:
        """Show a step while it runs; yields a function that shows what it waits for."""
        row = self._rows[name]
        row.since_s = time.monotonic()
        self._show(name, title, "yellow")
        try:
            yield lambda reason: self._show(name, f"{title}: {reason}", "yellow")
        except Exception:
            self._show(name, f"{title}: failed", "red")
            raise
        finally:
            row.spent_s, row.since_s = row.elapsed_s(), None
        row.done += 1
        if row.done == row.steps:
            self._show(name, "done", "green")
        else:
            row.text, row.style = "waiting for the others", "dim"

    def _show(self, name: str, text: str, style: str) -> None:
        row = self._rows[name]
        if self._live is None and text != row.text:
            echo(f"{name}: {one_line(text)}", err=True)
        row.text, row.style = text, style

    def _repeat_long_steps(self, period_s: float) -> None:
        while not self._ended.wait(period_s):
            for name, row in self._rows.items():
                since_s = row.since_s
                running_s = 0.0 if since_s is None else time.monotonic() - since_s
                if running_s >= period_s / 2:
                    echo(f"{name}: {one_line(row.text)} ({running_s:.0f} s so far)", err=True)

    def _table(self) -> Table:
        table = Table((Column(""), Column(""), Column("", right=True), Column("", may_wrap=True)), has_header=False)
        for name, row in self._rows.items():
            spent = f"{row.elapsed_s():.0f}s"
            table.add(name, Cell(bar(row.done, row.steps), row.style), spent, Cell(row.text, row.style))
        return table
