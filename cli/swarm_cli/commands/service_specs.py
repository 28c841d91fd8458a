"""`swarm-cli service create|update`: the commands whose flags make a service's spec."""

from operator import attrgetter
from typing import Any

import click
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.spec.modes import MODES
from swarm_api.spec.networks import is_network
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig, Share

from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.errors import InputError
from swarm_cli.flags import service as flags
from swarm_cli.flags.common import registry_auth_option, wait_options
from swarm_cli.flags.container import create_list_options, update_list_options
from swarm_cli.flags.mount_changes import mount_changes_option
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.flags.param_type import PAIR, Number
from swarm_cli.flags.routes import route_option, route_rm_option
from swarm_cli.flags.service_spec import apply_flags
from swarm_cli.local.docker_logins import docker_logins
from swarm_cli.render.output import echo, warn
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


@click.command(context_settings={"allow_interspersed_args": False})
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
@registry_auth_option
@wait_options
def create(
    image: str,
    args: tuple[str, ...],
    detach: bool,
    quiet: bool,
    timeout_s: float,
    with_registry_auth: bool = False,
    **given: Any,
) -> None:
    """Create a service, and wait until it runs.

    Arguments after IMAGE override the image's command. Prints the service's ID.
    """
    session = current()
    spec = ServiceSpec()
    spec.annotations.name = given.pop("name") or name_from_image(image)
    _apply(spec, {**given, "image": image, "args": args})
    created = session.client.services.create(
        spec, on_warning=warn, login_for=docker_logins() if with_registry_auth else None
    )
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


@click.command()
@click.argument("name", type=SERVICE, metavar="SERVICE")
@click.option("--image", metavar="IMAGE", help="Service image.")
@click.option("--args", metavar="COMMAND", help="Service command and arguments, as one string.")
@click.option("--force", is_flag=True, help="Replace the tasks even if nothing else changes. Their image stays.")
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
@click.option("--no-resolve-image", is_flag=True, help="Keep the digest if --image names the present image.")
@flags.shared_options
@registry_auth_option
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
    with_registry_auth: bool = False,
    no_resolve_image: bool = False,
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
        closing = _take_kept_ports(before, given)

        def change(spec: ServiceSpec) -> None:
            _apply(spec, given)
            if force:
                spec.task.force_update += 1

        updated = session.client.services.edit(
            name,
            change,
            if_version=if_version or 0,
            canary=canary,
            refresh_image=bool(given["image"] or given["pull"]) and not no_resolve_image,
            login_for=docker_logins() if with_registry_auth else None,
            on_warning=warn,
            allow_mount_changes=allow_mount_changes,
        )
        if closing:
            session.client.services.close_ports(updated.id, closing)
        elif updated.spec_version == before.spec_version and (
            updated.keeps_client_addresses == before.keeps_client_addresses
        ):
            echo("Nothing changed: the service is already as asked. --force replaces its tasks all the same.", err=True)
    echo(updated.spec.annotations.name)
    wait_for(session, [updated.id], Wait(detach, quiet, timeout_s))
    if updated.HasField("canary") and not detach:
        _print_canary_hint(updated.id)


def _take_kept_ports(service: Service, given: dict[str, Any]) -> list[PortConfig]:
    """Return the ports of --publish-rm that wait for their removal. The flag keeps what concerns the spec.

    Example: after a move from 8080:80 to 9090:80, `8080:80` closes only the old port, and `80` closes both.
    """
    target = attrgetter("target_port", "protocol")
    closing, for_spec = [], []
    for named in (port for ports in given["publish_rm"] for port in ports):
        kept = [port for port in service.retiring.ports if target(port) == target(named)]
        exact = [port for port in kept if port.published_port == named.published_port]
        closing += exact or kept
        is_in_spec = target(named) in map(target, service.spec.endpoint.ports)
        if not kept or (is_in_spec and not exact):
            for_spec.append([named])
    given["publish_rm"] = for_spec
    return closing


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
