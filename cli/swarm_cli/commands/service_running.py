"""`swarm-cli service stop|start|restart|port`: a service's tasks, without a change of what they are."""

import click
from swarm_api.addresses import join_address
from swarm_api.objects_pb2 import Service
from swarm_api.text.enums import from_label, label
from swarm_api.types_pb2 import PortConfig

from swarm_cli.actions.change_services import change_services
from swarm_cli.actions.show_ports import Entrance, address_for_user
from swarm_cli.actions.wait import Wait
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option, wait_options
from swarm_cli.flags.object_names import SERVICE
from swarm_cli.flags.param_type import ParamType
from swarm_cli.local_cluster import local_ports
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current

_names = click.argument("names", nargs=-1, required=True, type=SERVICE, metavar="SERVICE...")


@click.command()
@_names
@wait_options
def stop(names: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float) -> None:
    """Stop the tasks of services until 'service start'.

    The services keep their settings, ports and virtual IPs. A scheduled job starts no more runs.
    """
    change_services("stop", names, Wait(detach, quiet, timeout_s))


@click.command()
@_names
@wait_options
def start(names: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float) -> None:
    """Start stopped services with their previous number of tasks."""
    change_services("start", names, Wait(detach, quiet, timeout_s))


@click.command()
@_names
@wait_options
def restart(names: tuple[str, ...], detach: bool, quiet: bool, timeout_s: float) -> None:
    """Give services new containers, and wait until these run.

    Tasks are replaced according to the service's update settings. No new version is created. A job runs now,
    also a scheduled or manual one. To replace a single task, use 'swarm-cli task restart'.
    """
    change_services("restart", names, Wait(detach, quiet, timeout_s))


def _parse_port(text: str) -> PortConfig:
    """`80` or `53/udp`."""
    number, _, protocol = text.partition("/")
    if not number.isdecimal():
        raise ValueError(f"{text!r} is not a port of the container, such as 80 or 53/udp")
    return PortConfig(target_port=int(number), protocol=from_label(PortConfig.Protocol, protocol or "tcp"))


port_argument = click.argument("target", type=ParamType("port", _parse_port), metavar="[PORT[/PROTO]]", required=False)


@click.command()
@click.argument("name", type=SERVICE, metavar="SERVICE")
@port_argument
@format_option
def port(name: str, target: PortConfig | None) -> None:
    """List the published ports of a service.

    An ingress port is published on every node; the output shows the address of a node with a running task.
    """
    show_ports(current().client.services.get(name), target)


def show_ports(service: Service, target: PortConfig | None, slot: int | None = None) -> None:
    """Print where the service's ports answer, or only `target`, or only for one task; CliError when none does."""
    session = current()
    table = Table([Column("PORT"), Column("ADDRESS")])
    entrance = Entrance("", "", local_ports(session.client))  # scripts expect the addresses that the managers name
    for found in session.client.services.ports(service.id, slot or 0):
        published, address = found.port, join_address(*address_for_user(found, entrance))
        if target is None or (published.target_port, published.protocol) == (target.target_port, target.protocol):
            protocol = label(PortConfig.Protocol, published.protocol)
            table.add(f"{published.target_port}/{protocol}", address, of=published)
    if not table.rows:
        what = "no port" if target is None else f"no port {target.target_port}"
        raise CliError(f"{service.spec.annotations.name} publishes {what}, or none of its tasks runs.")
    if target is not None and session.format == "table":
        echo("\n".join(str(row[1]) for row in table.rows))
    else:
        session.show([{"port": row[0], "address": row[1]} for row in table.rows], lambda: table)
