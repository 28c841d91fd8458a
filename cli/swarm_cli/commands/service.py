"""`swarm-cli service`: the group, and those of its commands that need few imports."""

from typing import Any

import click
from swarm_api.spec.modes import MODES

from swarm_cli.actions.show_tasks import show_tasks, task_options, warn_of_blocked
from swarm_cli.flags.common import check_filter, each, list_options, object_filter, reading_options, wide_option
from swarm_cli.flags.dialects import DockerGroup
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.flags.swarm_dialects import SERVICE_DIALECTS
from swarm_cli.render.output import echo, warn
from swarm_cli.render.runs import run_table
from swarm_cli.render.services import service_table
from swarm_cli.session import current

_BY_MODULE = {
    "service_details": ("inspect", "logs"),
    "service_running": ("stop", "start", "restart", "port"),
    "service_scaling": ("scale", "rebalance"),
    "service_specs": ("create", "update"),
    "service_updates": ("pause", "resume", "promote"),
    "service_versions": ("history", "diff", "rollback"),
}
_TARGETS = {name: f"swarm_cli.commands.{module}:{name}" for module, names in _BY_MODULE.items() for name in names}


@click.group(cls=DockerGroup, dialects=SERVICE_DIALECTS, targets=_TARGETS)
def service() -> None:
    """Manage services."""


@service.command("ls")
@list_options("id", "name", "label", "mode")
def list_(filters: dict[str, list[str]]) -> None:
    """List services."""
    check_filter(filters, "mode", (*MODES, "cron"))
    session = current()
    wanted = object_filter(filters)
    wanted.modes.extend(filters.get("mode", ()))
    listed = session.client.services.list_with_progress(wanted)
    session.show(listed, lambda: service_table(listed.services, listed.progress))


@service.command("ps")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
@task_options
def ps(names: tuple[str, ...], **options: Any) -> None:
    """List the tasks of services."""
    client = current().client
    services = [client.services.get(name) for name in names]
    show_tasks(current(), client.tasks.list(service_ids=[found.id for found in services]), **options)
    warn_of_blocked(current(), services)
    for found in services:
        if found.update_status.blocked_by:
            warn(f"The update of {found.spec.annotations.name} waits. {found.update_status.blocked_by}.")


@service.command("runs")
@click.argument("name", type=SERVICE, metavar="SERVICE")
@reading_options
@wide_option
def runs(name: str) -> None:
    """Show the past runs of a scheduled job, and the next one."""
    session = current()
    found = session.client.services.get(name)
    session.show(found.schedule_status, lambda: run_table(found))


@service.command("rm")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
def remove(names: tuple[str, ...]) -> None:
    """Remove services and their tasks."""

    def act(name: str) -> None:
        current().client.services.remove(name, on_warning=warn)
        echo(name)

    each(names, "removal", act)
