"""The cluster in one screen. The manager has judged each thing; this only sums up the judgements."""

import shutil
import sys
import textwrap
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from swarm_api.backups_pb2 import ListBackupsResponse
from swarm_api.overview_pb2 import (
    SEVERITY_ERROR,
    SEVERITY_WARNING,
    Judgement,
    OverviewChange,
    Problem,
    Problems,
    ServiceRow,
)
from swarm_api.routes_pb2 import ListRoutesResponse
from swarm_api.text.event_text import log_command
from swarm_api.types_pb2 import NODE_ROLE_MANAGER

from swarm_cli.render.output import echo, one_line
from swarm_cli.render.volumes import shown_name

_NAMED = 3
_TITLE_WIDTH = 10


@dataclass(frozen=True, slots=True)
class Status:
    """What `status` has read. A list is None if it could not be read."""

    overview: OverviewChange
    routes: ListRoutesResponse | None = None
    backups: ListBackupsResponse | None = None
    has_quorum: bool = True


class _Judged(NamedTuple):
    name: str
    judgement: Judgement


def print_status(status: Status) -> None:
    """Print a line for each kind of thing, and then the problems."""
    if not status.has_quorum:
        knows_leader = any(node.leader for node in status.overview.nodes)
        lack = "gets no answer from the leader" if knows_leader else "has no leader"
        _print(f"This is what one manager last knew. It {lack}, so things may have changed since.", color="red")
        echo()
    for title, things in _sections(status):
        _print(_summary(things), title=title.ljust(_TITLE_WIDTH))
    if status.routes is not None and status.routes.pauses:
        paused = dict.fromkeys(pause.host or pause.stack for pause in status.routes.pauses)
        text = f"{', '.join(paused)}; 'swarm-cli route resume {next(iter(paused))}' ends a pause"
        _print(text, title="Paused".ljust(_TITLE_WIDTH), color="yellow")
    problems = status.overview.problems
    if status.has_quorum and not problems.problems:
        _print_conclusion(status)
    _print_problems(problems)
    for notice in status.overview.cluster.notices:
        _print_problem(notice, results=())
    _print_newer_images(status.overview.services)


def _print_newer_images(services: Iterable[ServiceRow]) -> None:
    """Name the services for which a registry has a newer image, with each command once."""
    outdated: dict[str, list[str]] = defaultdict(list)
    for service in sorted(services, key=lambda service: service.name):
        if service.HasField("newer_image"):
            outdated[service.newer_image.remedy.cli].append(f"{service.name} ({service.image})")
    for command, names in outdated.items():
        echo()
        _print(f"Notice: The registry has a newer image for {', '.join(names)}")
        echo(f"  To deploy it, {one_line(command)}.")


def _print_conclusion(status: Status) -> None:
    """End a status without problems. A row may have failed all the same, as after a deploy with a wrong port."""
    troubled: dict[tuple[str, str], list[str]] = defaultdict(list)
    for title, things in _sections(status):
        if title in ("Managers", "Stacks"):  # they repeat nodes and services
            continue
        # A service whose earlier release still serves has only a warning.
        least = SEVERITY_WARNING if title == "Services" else SEVERITY_ERROR
        for name, judgement in things:
            if judgement.severity >= least:
                troubled[judgement.state, judgement.reason].append(name)
    for (state, reason), names in troubled.items():
        _print_problem(Problem(title=f"{_some(names, ', ')}: {state}", reason=reason), results=())
    if not troubled:
        echo("\nNo problems.", color="green")


def _sections(status: Status) -> Iterator[tuple[str, list[_Judged]]]:
    nodes = sorted(status.overview.nodes, key=lambda node: (not node.leader, node.name))
    if nodes:  # a cluster has some, but a user may not be allowed to see them
        managers = [node for node in nodes if node.role == NODE_ROLE_MANAGER or node.leader]
        yield (
            "Managers",
            [_Judged(node.name + (" (leader)" if node.leader else ""), node.judgement) for node in managers],
        )
        yield "Nodes", sorted((_Judged(node.name, node.judgement) for node in nodes), key=_name)
    services = sorted(status.overview.services, key=lambda service: service.name)
    yield "Stacks", _stacks(services)
    yield "Services", [_Judged(service.name, service.judgement) for service in services]
    if status.routes is not None:
        yield "Sites", [_Judged(url, route.judgement) for route in status.routes.routes for url in route.urls]
    if status.backups is not None:
        yield "Backups", _backups(status.backups)


def _name(thing: _Judged) -> str:
    return thing.name


def _stacks(services: Iterable[ServiceRow]) -> list[_Judged]:
    """Give each stack the judgement of its worst service."""
    members: dict[str, list[ServiceRow]] = defaultdict(list)
    for service in services:
        if service.stack:
            members[service.stack].append(service)
    return [_Judged(stack, _worst(rows).judgement) for stack, rows in members.items()]


def _worst(services: Iterable[ServiceRow]) -> ServiceRow:
    return max(
        services, key=lambda service: (service.judgement.severity, not service.job, not service.progress.completed)
    )


def _backups(listed: ListBackupsResponse) -> list[_Judged]:
    kept = [_Judged(shown_name(backup.series), backup.verdict) for backup in listed.backups]
    return kept + [_Judged(copy.shown_name or copy.volume, copy.verdict) for copy in listed.unprotected]


def _summary(things: Sequence[_Judged]) -> str:
    """Name the things in each state, the worst first: `down: n4; ready: n1, n2, n3`."""
    names: dict[str, list[str]] = defaultdict(list)
    for thing in sorted(things, key=lambda thing: -thing.judgement.severity):
        names[thing.judgement.state].append(thing.name)
    return "; ".join(f"{state}: {_some(alike, ', ')}" for state, alike in names.items()) or "none"


def _some(texts: Iterable[str], separator: str) -> str:
    distinct = list(dict.fromkeys(texts))
    if len(distinct) <= _NAMED + 1:
        return separator.join(distinct)
    return f"{separator.join(distinct[:_NAMED])} and {len(distinct) - _NAMED} more"


def _print_problems(problems: Problems) -> None:
    results: dict[str, list[str]] = defaultdict(list)
    for problem in problems.problems:
        results[problem.cause_id].append(problem.title)
    for problem in problems.problems:
        if not problem.cause_id:
            _print_problem(problem, results.get(problem.id, ()))
    if problems.left_out:
        echo(f"\n{problems.left_out} more problems are left out; they appear when these are solved.")


def _print_problem(problem: Problem, results: Sequence[str]) -> None:
    is_error = problem.severity == SEVERITY_ERROR
    echo()
    _print(f"{'Problem' if is_error else 'Warning'}: {problem.title}", color="red" if is_error else "yellow")
    _print(f"{problem.impact} {problem.reason}", title="  ")
    if results:
        _print(f"As a result: {_some(results, '; ')}.", title="  ")
    _print(problem.remedy.action, title="  ")
    # Commands are not wrapped, so that they can be copied.
    if problem.remedy.cli:
        echo(f"  On the command line: {one_line(problem.remedy.cli)}.")
    if problem.log_task_id:
        echo(f"  Its log: '{log_command(problem.log_task_id)}'.")


def _print(text: str, *, title: str = "", color: str | None = None) -> None:
    """Print a text after a title. On a terminal, further lines begin below the text's first."""
    line = one_line(text).strip()
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    for part in textwrap.wrap(
        line,
        max(width, 2 * _TITLE_WIDTH),
        initial_indent=title,
        subsequent_indent=" " * len(title),
        break_long_words=False,
        break_on_hyphens=False,
    ):
        echo(part, color=color)
