"""`swarm-cli task`: one slot of a service on one node, and what became of it."""

from typing import Any

import click
from swarm_api.client.errors import NotFoundError
from swarm_api.containers_pb2 import LogSelection
from swarm_api.naming import task_name

from swarm_cli.actions.process import find_task, get_task, names_in_project
from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.actions.show_tasks import task_names
from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.errors import InputError
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import each, format_option, wait_options
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo
from swarm_cli.render.template import is_template, print_with, scope_of
from swarm_cli.session import Session, current

_ids = click.argument("ids", nargs=-1, required=True, metavar="TASK...")


@click.group()
def task() -> None:
    """Manage tasks.

    To list tasks, use 'service ps' or 'node ps'.

    TASK is a task's name, such as web.2, or its ID or a unique prefix of it, as 'swarm-cli service ps' prints them.
    """


@task.command("inspect")
@_ids
@format_option
def inspect(ids: tuple[str, ...]) -> None:
    """Show detailed information on tasks."""
    session = current()
    tasks = [get_task(session, one) for one in ids]
    if is_template(session.format):
        names = task_names(session, tasks)
        print_with(session.format, [scope_of(one, {"name": names[one.id]}) for one in tasks])
    else:
        show_objects(tasks, session.format)


@task.command("restart")
@_ids
@ignore_budget_option
@wait_options
def restart(ids: tuple[str, ...], ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Replace tasks with new ones in the same slots.

    The new task keeps the container if it can stay on its node. 'swarm-cli service restart' gives all tasks of a
    service new containers.
    """
    session = current()
    services: list[str] = []

    def act(name: str) -> None:
        found = get_task(session, name)
        session.client.services.restart(found.service_id, [found.id], ignore_budget=ignore_budget)
        echo(found.id)
        services.append(found.service_id)

    each(ids, "restart", act)
    wait_for(session, list(dict.fromkeys(services)), Wait(detach, quiet, timeout_s))


@task.command("logs")
@_ids
@log_options
def logs(ids: tuple[str, ...], **options: Any) -> None:
    """Print the logs of tasks.

    A task that is no longer listed is found by its ID, for as long as its node keeps the log.
    """
    session = current()
    show_logs(session, LogSelection(tasks=[_id_if_listed(session, name) for name in ids]), **options)


def _id_if_listed(session: Session, name: str) -> str:
    try:
        return get_task(session, name).id
    except NotFoundError:
        return names_in_project(session, [name])[0]


@task.command("kill")
@click.argument("targets", nargs=-1, required=True, metavar="TASK|SERVICE.SLOT...")
@click.option("--signal", "-s", default="KILL", show_default=True, help="Signal to send, by name or number.")
def kill(targets: tuple[str, ...], signal: str) -> None:
    """Send a signal to the main process of tasks.

    A task that exits is replaced according to the service's restart policy. To replace a task without downtime, use
    'swarm-cli task restart'.
    """
    session = current()

    def act(name: str) -> None:
        found = find_task(session, name)
        if found.is_choice:
            raise InputError(
                f"{name} has several tasks; name one of them, such as {task_name(found.task, found.node)}."
            )
        session.client.containers.signal(found.task.id, signal)
        echo(found.task.id)

    each(targets, "signal", act)
