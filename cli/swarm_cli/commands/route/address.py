"""`swarm-cli route address`: addresses that survive the loss of a machine."""

import click
from swarm_api.client._polling import poll
from swarm_api.overview_pb2 import SEVERITY_BUSY

from swarm_cli.flags.common import each, quiet_option, reading_options, wide_option
from swarm_cli.render.output import echo, warn
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current

_WAIT_S = 10.0


@click.group()
def address() -> None:
    """Manage floating addresses.

    One routing node holds a floating address at a time. When that node fails, another one takes it.
    """


@address.command()
@click.argument("ip")
@click.option("--interface", default="", metavar="NAME", help="Network interface (default: the one in its subnet).")
@click.option("--constraint", "constraints", multiple=True, metavar="EXPR", help="Condition on nodes that may hold it.")
def add(ip: str, interface: str, constraints: tuple[str, ...]) -> None:
    """Add a floating address, or replace its settings.

    IP is an IPv4 or IPv6 address that no machine uses.
    """
    added = current().client.floating_addresses.add(ip, interface=interface, constraints=constraints)
    echo(added)
    _warn_unless_held(added)


def _warn_unless_held(ip: str) -> None:
    for statuses in poll(current().client.floating_addresses.list, _WAIT_S, pause_first=True):
        for status in statuses:
            if status.spec.address == ip and status.judgement.severity != SEVERITY_BUSY:
                if status.remedy.action:
                    warn(f"{status.judgement.reason} {status.remedy.action}")
                return
    warn(f"{ip} is not in place yet; 'swarm-cli route address ls' shows its state.")


@address.command("ls")
@reading_options
@quiet_option
@wide_option
def list_() -> None:
    """List floating addresses and their nodes."""
    session = current()
    statuses = session.client.floating_addresses.list(stale=session.stale)

    def table() -> Table:
        settings = Column("INTERFACE", rank=1), Column("CONSTRAINTS", rank=2)
        shown = Table([Column("ADDRESS"), Column("NODE"), Column("STATE"), *settings, Column("REASON", may_wrap=True)])
        for status in statuses:
            spec, judgement = status.spec, status.judgement
            cells = status.node, judgement.state, spec.interface, ", ".join(spec.constraints)
            shown.add(spec.address, *(cell or "-" for cell in cells), judgement.reason, of=status)
        return shown

    session.show(list(statuses), table)


@address.command("rm")
@click.argument("ips", nargs=-1, required=True, metavar="IP...")
def remove(ips: tuple[str, ...]) -> None:
    """Remove floating addresses."""

    def act(ip: str) -> None:
        current().client.floating_addresses.remove(ip)
        echo(ip)

    each(ips, "removal", act)
