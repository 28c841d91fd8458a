"""`compose top`, `stats` and `events`: the views of the cluster, for the project alone."""

from typing import Any

import click
from swarm_api.naming import name_in_stack, task_name

from swarm_cli.commands.events import events
from swarm_cli.commands.project import meant_services, running_tasks, some_services
from swarm_cli.commands.stats import stats
from swarm_cli.commands.top import show_processes
from swarm_cli.flags.project import chosen_project
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.command("top")
@some_services
def top_(services: tuple[str, ...]) -> None:
    """List the processes in the containers of the project's services."""
    for task in running_tasks(meant_services(chosen_project(), services).values()):
        echo(task_name(task, task.node_id))
        show_processes(task.id)


@click.command("stats", params=list(stats.params))
def stats_(names: tuple[str, ...], **options: Any) -> int:
    """Stream the resource usage of the project's containers."""
    meant = tuple(meant_services(chosen_project(), names))
    return int(click.get_current_context().invoke(stats, names=meant, **options)) if meant else 0


@click.command("events", params=list(events.params))
@some_services
@click.option("--json", "as_json", is_flag=True, help="Print each event as a line of JSON.")
def events_(services: tuple[str, ...], as_json: bool, filters: dict[str, list[str]], **options: Any) -> None:
    """Stream the events of the project until interrupted."""
    stack = current().stack = chosen_project().stack()
    if as_json:
        current().format = "json"
    own = {"service": [name_in_stack(stack, name) for name in services]} if services else {"stack": [stack]}
    click.get_current_context().invoke(events, filters=filters | own, **options)
