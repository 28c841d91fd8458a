"""The commands of `compose` that look into containers. A project that is not deployed is no error for a listing."""

from collections.abc import Sequence
from typing import Any

import click
from swarm_api.naming import name_in_stack, task_name
from swarm_api.objects_pb2 import Task
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

from swarm_cli.commands import exec as processes
from swarm_cli.commands.compose.variants import (
    call,
    deployed,
    enter_project,
    env_option,
    index_option,
    replica,
    variant,
)
from swarm_cli.commands.cp import cp, split_place
from swarm_cli.commands.events import events
from swarm_cli.commands.logs import logs
from swarm_cli.commands.project import some_services
from swarm_cli.commands.project_images import images
from swarm_cli.commands.stats import stats
from swarm_cli.commands.top import show_processes
from swarm_cli.errors import InputError
from swarm_cli.render.output import echo
from swarm_cli.session import current


@variant(processes.exec_, without=["env"])
@env_option
@index_option
def exec_(target: str, index: int | None, **arguments: Any) -> int:
    """Run a command in a container of the service's latest deploy.

    It never enters a release that this deploy was to replace. Exits with the command's exit code.
    """
    enter_project()
    arguments |= {"interactive": False, "terminal": False}  # both are on by default, as far as there is a terminal
    return int(call(processes.exec_, target=replica(target, index), **arguments, as_compose=True))


@variant(processes.attach)
@index_option
def attach_(target: str, index: int | None, **arguments: Any) -> int:
    """Attach to the main process of a service's container."""
    enter_project()
    return int(call(processes.attach, target=replica(target, index), **arguments))


@variant(cp)
@index_option
def cp_(source: str, target: str, index: int | None, **arguments: Any) -> None:
    """Copy files into all replicas of a service, or out of one.

    One of SOURCE and TARGET is SERVICE:PATH, and the other is a local path, or - for a tar archive.
    """
    enter_project()
    (from_service, from_path), (to_service, to_path) = split_place(source), split_place(target)
    tasks = _running([to_service]) if to_service and not from_service and index is None else []
    if len(tasks) > 1 and source == "-":
        raise InputError(f"Standard input can be copied to only one replica of {to_service}; choose it with --index.")
    if len(tasks) > 1:
        for task in tasks:
            call(cp, source=source, target=f"{to_service}.{task.slot or task.node_id}:{to_path}", **arguments)
        return
    source = f"{replica(from_service, index)}:{from_path}" if from_service else source
    target = f"{replica(to_service, index)}:{to_path}" if to_service else target
    call(cp, source=source, target=target, **arguments)


def _running(services: Sequence[str]) -> list[Task]:
    ids = [service.id for service in deployed(services).values()]
    tasks = filter(is_wanted, current().client.tasks.list(service_ids=ids) if ids else ())
    started = (task for task in tasks if TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING)
    return sorted(started, key=lambda task: (task.service_annotations.name, task.slot))


@variant(logs)
@index_option
def logs_(services: tuple[str, ...], index: int | None, **arguments: Any) -> None:
    """Print the logs of the project's services. Default: all of them."""
    if index is not None:
        arguments["filters"]["slot"] = [str(index)]
    if names := tuple(deployed(services)):
        call(logs, services=names if services else (), **arguments)


@click.command("top")
@some_services
def top_(services: tuple[str, ...]) -> None:
    """List the processes in the containers of the project's services."""
    for task in _running(services):
        echo(task_name(task, task.node_id))
        show_processes(task.id)


@variant(stats)
def stats_(names: tuple[str, ...], **arguments: Any) -> int:
    """Stream the resource usage of the project's containers."""
    meant = tuple(deployed(names))
    return int(call(stats, names=meant, **arguments)) if meant else 0


@variant(events, without=["kinds"])
@some_services
@click.option("--json", "as_json", is_flag=True, help="Print each event as a line of JSON.")
def events_(services: tuple[str, ...], as_json: bool, filters: dict[str, list[str]], **arguments: Any) -> None:
    """Stream the events of the project until interrupted."""
    stack = enter_project()
    if as_json:
        current().format = "json"
    own = {"service": [name_in_stack(stack, name) for name in services]} if services else {"stack": [stack]}
    call(events, filters=filters | own, kinds=(), **arguments)


@variant(images)
def images_(services: tuple[str, ...]) -> None:
    """List the images of the project's services, and their nodes."""
    if names := tuple(deployed(services)):
        call(images, services=names)
