"""`swarm-cli service`: create, list, inspect, show the tasks of, scale, update, roll back, remove services."""

from typing import Any

import click
from swarm_api.containers_pb2 import LogSelection
from swarm_api.objects_pb2 import UpdateStatus
from swarm_api.spec.modes import MODES
from swarm_api.spec.networks import is_network
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Share

from swarm_cli.actions.change_services import change_services
from swarm_cli.actions.rebalance import rebalance as even_out
from swarm_cli.actions.scale import parse_targets
from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.actions.show_tasks import show_tasks, task_options
from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.commands.service_running import port, restart, start, stop
from swarm_cli.commands.service_versions import diff, history, rollback
from swarm_cli.errors import InputError
from swarm_cli.flags import service as flags
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import (
    check_filter,
    each,
    format_option,
    list_options,
    object_filter,
    reading_options,
    wait_options,
    wide_option,
)
from swarm_cli.flags.container import create_list_options, update_list_options
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.flags.param_type import PAIR, Number
from swarm_cli.flags.routes import route_option, route_rm_option
from swarm_cli.flags.service_spec import apply_flags
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.runs import run_table
from swarm_cli.render.services import service_table
from swarm_cli.session import current

_PORT = "[PORT:]TARGET[/PROTO]"
_PUBLISH_HELP = (
    "Publish a port or a range, such as 8000-8005:80. Long form: published=8080,target=80, with mode=host, "
    "local=only|prefer, host_ip=ADDRESS, protocol=udp or name=NAME."
)
_NETWORK_HELP = "Attach to a network; or use Docker's own 'host', 'bridge' or 'none' alone."
_MOUNT = "type=TYPE,source=SOURCE,target=TARGET"
_CONSTRAINT_HELP = "Add a placement constraint, such as 'node.role==worker'."
_AFFINITY_HELP = "Add an affinity, such as 'service==db' or 'image!=redis'."


@click.group()
def service() -> None:
    """Manage services."""


@service.command("create", context_settings={"allow_interspersed_args": False})
@click.argument("image")
@click.argument("args", nargs=-1, metavar="[COMMAND] [ARG]...")
@click.option("--name", metavar="NAME", help="Service name. Default: the image's name.")
@click.option("--mode", type=click.Choice(MODES), default="replicated", show_default=True, help="Service mode.")
@click.option("--publish", "-p", "publish_add", multiple=True, type=flags.PUBLISH, metavar=_PORT, help=_PUBLISH_HELP)
@route_option("--route", "route_add")
@click.option("--env", "-e", "env_add", multiple=True, metavar="NAME=VALUE", help="Set an environment variable.")
@click.option(
    "--env-file", multiple=True, type=click.Path(dir_okay=False), help="Read environment variables from a file."
)
@click.option("--network", "network_add", multiple=True, type=flags.NETWORK, metavar="NAME", help=_NETWORK_HELP)
@click.option("--constraint", "constraint_add", multiple=True, metavar="EXPR", help=_CONSTRAINT_HELP)
@click.option(
    "--placement-pref",
    "placement_pref_add",
    multiple=True,
    type=flags.PREFERENCE,
    metavar="spread=LABEL",
    help="Add a placement preference.",
)
@click.option("--affinity", "affinity_add", multiple=True, type=flags.AFFINITY, metavar="EXPR", help=_AFFINITY_HELP)
@click.option(
    "--generic-resource",
    "generic_resource_add",
    multiple=True,
    type=flags.GENERIC,
    metavar="NAME=COUNT",
    help="Reserve a generic resource.",
)
@click.option("--mount", "mount_add", multiple=True, type=flags.MOUNT, metavar=_MOUNT, help="Add a mount.")
@click.option("--secret", "secret_add", multiple=True, type=flags.SECRET, metavar="NAME", help="Add a secret.")
@click.option("--config", "config_add", multiple=True, type=flags.CONFIG, metavar="NAME", help="Add a config.")
@click.option("--label", "-l", "label_add", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Add a label.")
@click.option(
    "--container-label",
    "container_label_add",
    multiple=True,
    type=PAIR,
    metavar="KEY=VALUE",
    help="Add a container label.",
)
@create_list_options
@flags.shared_options
@wait_options
def create(image: str, args: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float, **given: Any) -> None:
    """Create a service, and wait until it runs.

    Arguments after IMAGE override the image's command. Prints the service's ID.
    """
    session = current()
    spec = ServiceSpec()
    spec.annotations.name = given.pop("name") or name_from_image(image)
    _apply(spec, {**given, "image": image, "args": args})
    created = session.client.services.create(spec, on_warning=warn)
    echo(created.id)
    wait_for(session, [created.id], Wait(detach, quiet, timeout_s), created=[created.id])


def name_from_image(image: str) -> str:
    """`registry/team/web:1` makes `web`; a second one wants --name."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def _apply(spec: ServiceSpec, given: dict[str, Any]) -> None:
    try:
        apply_flags(spec, given)
    except ValueError as error:
        raise InputError(str(error)) from error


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


@service.command("inspect")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
@reading_options
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on services."""
    session = current()
    show_objects([session.client.services.get(name) for name in names], session.format)


@service.command("ps")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
@task_options
def ps(names: tuple[str, ...], **options: Any) -> None:
    """List the tasks of services."""
    client = current().client
    services = [client.services.get(name) for name in names]
    show_tasks(current(), client.tasks.list(service_ids=[found.id for found in services]), **options)
    for found in services:
        if found.update_status.blocked_by:
            warn(f"The update of {found.spec.annotations.name} waits. {found.update_status.blocked_by}.")


@service.command("logs")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE|TASK...")
@log_options
def logs(names: tuple[str, ...], **options: Any) -> None:
    """Print the logs of services or tasks."""
    show_logs(current(), LogSelection(services=names), **options)


@service.command("scale")
@click.argument("targets", nargs=-1, required=True, metavar="SERVICE=REPLICAS...")
@wait_options
def scale(targets: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float) -> None:
    """Scale replicated services, and wait until their tasks run."""
    change_services("scale", dict(parse_targets(targets)), Wait(detach, quiet, timeout_s))


@service.command("update")
@click.argument("name", type=SERVICE, metavar="SERVICE")
@click.option("--image", metavar="IMAGE", help="Service image.")
@click.option("--args", metavar="COMMAND", help="Service command and arguments, as one string.")
@click.option("--force", is_flag=True, help="Replace the tasks even if nothing else changes.")
@click.option("--publish-add", multiple=True, type=flags.PUBLISH, metavar=_PORT, help=_PUBLISH_HELP)
@click.option(
    "--publish-rm", multiple=True, type=flags.PUBLISH, metavar="TARGET[/PROTO]", help="Remove a published port."
)
@route_option("--route-add")
@route_rm_option
@click.option("--env-add", multiple=True, metavar="NAME=VALUE", help="Add or update an environment variable.")
@click.option("--env-rm", multiple=True, metavar="NAME", help="Remove an environment variable.")
@click.option("--network-add", multiple=True, type=flags.NETWORK, metavar="NAME", help=_NETWORK_HELP)
@click.option("--network-rm", multiple=True, metavar="NAME", help="Detach from a network.")
@click.option("--constraint-add", multiple=True, metavar="EXPR", help=_CONSTRAINT_HELP)
@click.option("--constraint-rm", multiple=True, metavar="EXPR", help="Remove a placement constraint.")
@click.option(
    "--placement-pref-add",
    multiple=True,
    type=flags.PREFERENCE,
    metavar="spread=LABEL",
    help="Add a placement preference.",
)
@click.option(
    "--placement-pref-rm",
    multiple=True,
    type=flags.PREFERENCE,
    metavar="spread=LABEL",
    help="Remove a placement preference.",
)
@click.option("--affinity-add", multiple=True, type=flags.AFFINITY, metavar="EXPR", help=_AFFINITY_HELP)
@click.option("--affinity-rm", multiple=True, type=flags.AFFINITY, metavar="EXPR", help="Remove an affinity.")
@click.option(
    "--generic-resource-add",
    multiple=True,
    type=flags.GENERIC,
    metavar="NAME=COUNT",
    help="Reserve a generic resource.",
)
@click.option("--generic-resource-rm", multiple=True, metavar="NAME", help="Remove a generic resource.")
@click.option("--mount-add", multiple=True, type=flags.MOUNT, metavar=_MOUNT, help="Add or update a mount.")
@click.option("--mount-rm", multiple=True, metavar="TARGET", help="Remove a mount by its target path.")
@click.option("--secret-add", multiple=True, type=flags.SECRET, metavar="NAME", help="Add or update a secret.")
@click.option("--secret-rm", multiple=True, metavar="NAME", help="Remove a secret.")
@click.option("--config-add", multiple=True, type=flags.CONFIG, metavar="NAME", help="Add or update a config.")
@click.option("--config-rm", multiple=True, metavar="NAME", help="Remove a config.")
@click.option("--label-add", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Add or update a label.")
@click.option("--label-rm", multiple=True, metavar="KEY", help="Remove a label.")
@click.option(
    "--container-label-add",
    multiple=True,
    type=PAIR,
    metavar="KEY=VALUE",
    help="Add or update a container label.",
)
@click.option("--container-label-rm", multiple=True, metavar="KEY", help="Remove a container label.")
@update_list_options
@click.option("--rollback", is_flag=True, help="Roll back to the previous specification.")
@click.option(
    "--if-version",
    type=Number(min=1),
    help="Update only if this is the service's current version; see 'service history'.",
)
@click.option(
    "--canary",
    type=flags.SHARE,
    metavar="N|P%",
    help="Number or percentage of tasks to update; 'service promote' updates the rest.",
)
@flags.shared_options
@wait_options
@mount_changes_option
def update(
    name: str,
    force: bool,
    rollback: bool,
    allow_mount_changes: bool,
    if_version: int | None,
    canary: Share | None,
    detach: bool,
    quiet: bool,
    timeout_s: float,
    **given: Any,
) -> None:
    """Update a service, and wait until it converges.

    The command exits when all tasks are updated, or reports why they are not.
    """
    session = current()
    if rollback:
        if canary is not None:
            raise click.UsageError("--canary cannot be combined with --rollback, which applies to all tasks")
        updated = session.client.services.rollback(name, allow_mount_changes=allow_mount_changes, on_warning=warn)
    else:
        before = session.client.services.get(name)
        given["network_rm"] = [_as_stored(target, before.spec) for target in given["network_rm"]]

        def change(spec: ServiceSpec) -> None:
            _apply(spec, given)
            if force:
                spec.task.force_update += 1

        updated = session.client.services.edit(
            name,
            change,
            if_version=if_version or 0,
            canary=canary,
            refresh_image=bool(given["image"] or given["pull"]),
            on_warning=warn,
            allow_mount_changes=allow_mount_changes,
        )
        if updated.spec_version == before.spec_version:
            echo("Nothing changed: the service is already as asked. --force replaces its tasks all the same.", err=True)
    echo(updated.spec.annotations.name)
    wait_for(session, [updated.id], Wait(detach, quiet, timeout_s))
    if updated.HasField("canary") and not detach:
        _print_canary_hint(updated.id)


def _as_stored(network: str, spec: ServiceSpec) -> str:
    """What a stored spec calls this network: the cluster's are there by id. Unchanged if the service is not in it."""
    targets = {attachment.target for attachment in spec.task.networks}
    if network in targets or not is_network(network):
        return network
    network_id = current().client.networks.get(network).id
    return network_id if network_id in targets else network


def _print_canary_hint(service_id: str) -> None:
    """Say on standard error that the update is not complete, and how to continue."""
    found = current().client.services.get(service_id)
    if found.update_status.state == UpdateStatus.STATE_CANARY:
        name = found.spec.annotations.name
        echo(
            f"{found.update_status.message}; 'swarm-cli service promote {name}' updates the rest, "
            f"'swarm-cli service rollback {name}' reverts the canary.",
            err=True,
        )


@service.command("rebalance")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
@click.option("--dry-run", is_flag=True, help="Print the moves without making them.")
@ignore_budget_option
@wait_options
@format_option
def rebalance(
    names: tuple[str, ...], dry_run: bool, ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Move tasks of services from busy nodes to idle ones."""
    even_out(
        current(), names, Wait(detach, quiet, timeout_s), everything=False, dry_run=dry_run, ignore_budget=ignore_budget
    )


@service.command("runs")
@click.argument("name", type=SERVICE, metavar="SERVICE")
@reading_options
@wide_option
def runs(name: str) -> None:
    """Show the past runs of a scheduled job, and the next one."""
    session = current()
    found = session.client.services.get(name)
    session.show(found.schedule_status, lambda: run_table(found))


@service.command("pause")
@click.argument("name", type=SERVICE, metavar="SERVICE")
def pause(name: str) -> None:
    """Pause the update of a service.

    Tasks that are being replaced are finished first.
    """
    echo(current().client.services.pause(name).spec.annotations.name)


@service.command("resume")
@click.argument("name", type=SERVICE, metavar="SERVICE")
@ignore_budget_option
@wait_options
def resume(name: str, ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Resume a service's paused update."""
    session = current()
    resumed = session.client.services.resume(name, ignore_budget=ignore_budget)
    echo(resumed.spec.annotations.name)
    wait_for(session, [resumed.id], Wait(detach, quiet, timeout_s))


@service.command("promote")
@click.argument("name", type=SERVICE, metavar="SERVICE")
@wait_options
def promote(name: str, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Update all tasks to the version of the canary.

    The update follows the service's update settings.
    """
    session = current()
    promoted = session.client.services.promote(name)
    echo(promoted.spec.annotations.name)
    wait_for(session, [promoted.id], Wait(detach, quiet, timeout_s))


@service.command("rm")
@click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")
def remove(names: tuple[str, ...]) -> None:
    """Remove services and their tasks."""

    def act(name: str) -> None:
        current().client.services.remove(name, on_warning=warn)
        echo(name)

    each(names, "removal", act)


for _command in (history, diff, rollback, stop, start, restart, port):
    service.add_command(_command)
