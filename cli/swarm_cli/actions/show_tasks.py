"""Listing tasks, for `service ps`, `node ps`, `stack ps` and `ps`."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import click
from swarm_api.client.errors import DeniedError
from swarm_api.control_pb2 import Filter, ListTasksResponse
from swarm_api.naming import name_in_file, task_name
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import is_over, is_wanted, state_name
from swarm_api.text.enums import choices
from swarm_api.types_pb2 import TaskState

from swarm_cli.flags.common import check_filter, list_options
from swarm_cli.render.output import echo, warn
from swarm_cli.render.tasks import node_name, task_table
from swarm_cli.session import Session

_Command = TypeVar("_Command", bound=Callable[..., Any])


def task_options(command: _Command) -> _Command:
    """`--running`, `--no-trunc` and the options of commands that list tasks."""
    return _task_options(command, has_short=True)


def project_task_options(command: _Command) -> _Command:
    """The same options where `-f` is the compose file."""
    return _task_options(command, has_short=False)


def _task_options(command: _Command, *, has_short: bool) -> _Command:
    command = click.option("--no-trunc", is_flag=True, help="Do not truncate output.")(command)
    command = click.option("--running", is_flag=True, help="Show only tasks whose desired state is running.")(command)
    return list_options("id", "name", "node", "desired-state", has_short=has_short)(command)


def show_tasks(
    session: Session,
    tasks: Sequence[Task],
    *,
    no_trunc: bool,
    running: bool,
    filters: dict[str, list[str]],
    services_of: str = "",
    with_history: bool = True,
) -> None:
    """Print the tasks that match the filters; with `services_of`, only the names of their services in that stack."""
    check_filter(filters, "desired-state", choices(TaskState))
    nodes = {node.id: node for node in session.client.nodes.list()}

    def matches(task: Task) -> bool:
        desired = state_name(task.desired_state)
        places = (task.node_id, node_name(task.node_id, nodes))
        return (
            (not running or desired == "running")
            and (with_history or is_wanted(task) or not is_over(task))
            and _any(filters.get("id"), task.id.startswith)
            and _any(filters.get("name"), lambda start: any(task_name(task, one).startswith(start) for one in places))
            and _any(filters.get("desired-state"), desired.__eq__)
            and _any(filters.get("node"), places.__contains__)
        )

    def place(task: Task) -> tuple[str, int, str]:
        return (task.service_annotations.name, task.slot, "" if task.slot else node_name(task.node_id, nodes))

    shown = sorted(filter(matches, tasks), key=place)  # of each place, the newest task stays the first
    if services_of:
        for name in dict.fromkeys(task.service_annotations.name for task in shown if not task.spec.one_off):
            echo(name_in_file(services_of, name))
        return
    hidden = (task for task in tasks if not matches(task))
    session.show(ListTasksResponse(tasks=shown), lambda: task_table(shown, nodes, whole=no_trunc, hidden=hidden))


def warn_of_blocked(session: Session, services: Iterable[Service]) -> None:
    """Say which of these services are blocked. Their old tasks look well, and they may have no new ones yet."""
    waiting = [service.id for service in services if service.rollout.stalled or service.rollout.waiting]
    if not waiting or session.format != "table" or session.quiet:
        return
    from swarm_cli.render.services import blocked_note

    listed = session.client.services.list_with_progress(Filter(ids=waiting))
    for service in listed.services:
        if (progress := listed.progress[service.id]).blocked_by:
            warn(f"{service.spec.annotations.name}: {blocked_note(progress)}")


def task_names(session: Session, tasks: Sequence[Task]) -> dict[str, str]:
    """The tasks' names by their ids; for a user who may not see nodes, a global task has its node's id."""
    nodes = {}
    if not all(task.slot for task in tasks):
        with suppress(DeniedError):
            nodes = {node.id: node for node in session.client.nodes.list()}
    return {task.id: task_name(task, node_name(task.node_id, nodes) if nodes else "") for task in tasks}


def _any(values: list[str] | None, test: Callable[[str], bool]) -> bool:
    return not values or any(test(value) for value in values)
