"""Show what containers use until the user interrupts: in place on a terminal, again and again when piped."""

import sys
from collections.abc import Callable, Iterable, Iterator

from swarm_api.containers_pb2 import NodeUsage

from swarm_cli.render.output import as_json, echo, one_line
from swarm_cli.render.text import Table, cut_table, fitting, not_shown
from swarm_cli.render.usage import ClusterUsage, usage_data
from swarm_cli.session import Session

_REDRAWS_PER_S = 2
_MAX_PROBLEMS = 5
_MORE = "{} more; --sort cpu shows the busiest first, and --no-stream shows all."


def follow(session: Session, answers: Iterable[NodeUsage], usage: ClusterUsage, table: Callable[[], Table]) -> None:
    """Take the answers of the nodes into `usage`, and show it as it changes."""
    if session.format == "table" and sys.stdout.isatty() and not session.wide:  # lines that wrap cannot be redrawn
        _redraw(answers, usage, table)
        return
    named: list[str] = []
    for _ in _rounds(answers, usage):
        if session.format == "json":
            echo(as_json(usage_data(usage)))
        else:
            echo("---" if session.format == "yaml" else "")
            session.show(usage_data(usage), table)
        for problem in usage.problems:
            if problem not in named:
                echo(problem, err=True)
        named = usage.problems


def _rounds(answers: Iterable[NodeUsage], usage: ClusterUsage) -> Iterator[None]:
    """Stop each time that all nodes have answered, as far as one can tell: when one begins again."""
    answered: set[str] = set()
    for answer in answers:
        if answer.node_id in answered:
            yield
            answered.clear()
        answered.add(answer.node_id)
        usage.take(answer)


def _redraw(answers: Iterable[NodeUsage], usage: ClusterUsage, table: Callable[[], Table]) -> None:
    from rich.console import Console, Group
    from rich.live import Live
    from rich.text import Text

    console = Console(highlight=False)

    def screen() -> Group:
        """As many rows as fit above the notes."""
        notes = [Text(one_line(problem), style="red") for problem in usage.problems[:_MAX_PROBLEMS]]
        whole = table()
        shown = fitting(whole, console.width)
        if hidden := not_shown(whole, shown):
            notes.append(Text(hidden, style="dim"))
        room = console.height - len(notes) - 2  # less the titles, and the line on which Ctrl-C ends
        if len(shown.rows) > room:
            notes.insert(0, Text(_MORE.format(len(shown.rows) - room + 1), style="dim"))
            shown.rows = shown.rows[: room - 1]
        for note in notes:
            note.truncate(console.width, overflow="ellipsis")
        return Group(cut_table(shown, console.width), *notes)

    # On a timer, not with each answer: nodes answer together, and the last of them must not wait for the next round.
    with Live(console=console, get_renderable=screen, refresh_per_second=_REDRAWS_PER_S):
        for answer in answers:
            usage.take(answer)
