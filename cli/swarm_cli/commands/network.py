"""`swarm-cli network`: the networks of the cluster."""

import click
from swarm_api.addresses import AddressError, is_ipv6, split_address
from swarm_api.control_pb2 import ListNetworksResponse
from swarm_api.ids import short_id
from swarm_api.naming import MTU_OPTION
from swarm_api.objects_pb2 import Network
from swarm_api.spec.networks import OVERLAY, ipv4_config
from swarm_api.specs_pb2 import IpamConfig, NetworkSpec
from swarm_api.text.plain_data import to_data
from swarm_api.trace_pb2 import TraceStep

from swarm_cli.actions.process import choose_task
from swarm_cli.errors import EXIT_FAILED, InputError
from swarm_cli.flags.common import each, format_option, list_options, object_filter, reading_options
from swarm_cli.flags.object_names import NETWORK
from swarm_cli.flags.param_type import PAIR
from swarm_cli.render.checks import print_step
from swarm_cli.render.document import print_document
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago
from swarm_cli.session import current

_OPTION_HELP = f"Set a driver option: 'encrypted' or '{MTU_OPTION}=BYTES'; for macvlan, 'parent=INTERFACE'."
_COLUMNS = (
    Column("ID"),
    Column("NAME"),
    Column("DRIVER"),
    Column("SUBNET", may_wrap=True),
    Column("VNI", rank=3),
    Column("INTERNAL", rank=2),
    Column("CREATED", rank=1),
)


@click.group()
def network() -> None:
    """Manage networks."""


@network.command("ls")
@list_options("id", "name", "label", "driver")
def list_(filters: dict[str, list[str]]) -> None:
    """List networks."""
    session = current()
    networks: list[Network] = session.client.networks.list(object_filter(filters))
    if drivers := filters.get("driver"):
        networks = [one for one in networks if (one.spec.driver or OVERLAY) in drivers]
    session.show(ListNetworksResponse(networks=networks), lambda: network_table(networks))


def network_table(networks: list[Network]) -> Table:
    """The networks by name."""
    table = Table(_COLUMNS)
    for one in sorted(networks, key=lambda network: network.spec.annotations.name):
        table.add(
            short_id(one.id),
            one.spec.annotations.name,
            one.spec.driver or OVERLAY,
            ", ".join(filter(None, (one.subnet, one.ipv6_subnet))) or "-",
            str(one.vni) if one.vni else "-",
            "yes" if one.spec.internal else "no",
            "being removed" if one.pending_delete else ago(one.meta.created_at),
            of=one,
        )
    return table


@network.command("create")
@click.argument("name")
@click.option("--driver", "-d", default=OVERLAY, show_default=True, help="Network driver: overlay or macvlan.")
@click.option(
    "--subnet",
    "subnets",
    multiple=True,
    metavar="CIDR",
    help="Subnet, such as 10.200.0.0/24; one for each IP version. Default: chosen by the cluster.",
)
@click.option("--gateway", metavar="ADDRESS", help="Gateway of a macvlan network.")
@click.option("--ip-range", metavar="CIDR", help="Allocate container addresses from this part of the IPv4 subnet.")
@click.option("--internal", is_flag=True, help="Restrict external access to the network.")
@click.option("--attachable", is_flag=True, help="Allow containers started with 'docker run' to attach.")
@click.option("--ipv6", is_flag=True, help="Enable IPv6 addresses for containers and services.")
@click.option("--opt", "-o", multiple=True, type=PAIR, metavar="KEY[=VALUE]", help=_OPTION_HELP)
@click.option("--label", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Add a label.")
def create(
    name: str,
    driver: str,
    subnets: tuple[str, ...],
    gateway: str | None,
    ip_range: str | None,
    internal: bool,
    attachable: bool,
    ipv6: bool,
    opt: tuple[tuple[str, str], ...],
    label: tuple[tuple[str, str], ...],
) -> None:
    """Create a network and print its ID."""
    spec = NetworkSpec(driver=driver, internal=internal, attachable=attachable, ipv6=ipv6, driver_opts=dict(opt))
    spec.annotations.name = name
    spec.annotations.labels.update(label)
    spec.ipam.extend(IpamConfig(subnet=subnet) for subnet in subnets)
    config = ipv4_config(spec)
    if (ip_range or gateway) and not config.subnet:
        raise click.UsageError(f"{'--ip-range' if ip_range else '--gateway'} needs --subnet with an IPv4 subnet")
    config.gateway, config.ip_range = gateway or "", ip_range or ""
    echo(current().client.networks.create(spec).id)


@network.command("inspect")
@click.argument("names", nargs=-1, required=True, type=NETWORK, metavar="NETWORK...")
@reading_options
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on networks."""
    session = current()
    show_objects([session.client.networks.get(name) for name in names], session.format)


@network.command("trace")
@click.argument("source", metavar="TASK|SERVICE[.SLOT]")
@click.argument("destination", metavar="HOST[:PORT]")
@click.option("--ipv6", "-6", is_flag=True, help="Use the IPv6 addresses of HOST.")
@format_option
def trace(source: str, destination: str, ipv6: bool) -> None:
    """Diagnose the network path from a task to a host.

    HOST is a name or an address, as the task's container would use it; PORT is a TCP port. The image needs no tools.
    The exit code is 1 if a stage is broken.

    \b
      swarm-cli network trace app web:80
    """
    host, port = _host_and_port(destination)
    session = current()
    task = choose_task(session, source)
    steps = []
    for step in session.client.containers.trace(task.id, host, port, ipv6=ipv6):
        steps.append(step)
        if session.format == "table":
            print_step(step)
    works = all(step.result != TraceStep.RESULT_BROKEN for step in steps)
    if session.format != "table":
        print_document({"task_id": task.id, "ok": works, "steps": to_data(steps)}, session.format)
    if not works:
        raise click.exceptions.Exit(EXIT_FAILED)


def _host_and_port(text: str) -> tuple[str, int]:
    """The port is 0 if there is none."""
    if ":" not in text or is_ipv6(text.strip("[]")):
        return text.strip("[]"), 0
    try:
        return split_address(text)
    except AddressError:
        raise InputError(f"{text!r} is not a host with a TCP port; write web:80, or [fd00::5]:80.") from None


@network.command("rm")
@click.argument("names", nargs=-1, required=True, type=NETWORK, metavar="NETWORK...")
def remove(names: tuple[str, ...]) -> None:
    """Remove one or more unused networks."""

    def act(name: str) -> None:
        current().client.networks.remove(name)
        echo(name)

    each(names, "removal", act)
