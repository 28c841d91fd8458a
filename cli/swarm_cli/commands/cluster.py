"""`init`, `join`, `leave`: making this machine a node, and back."""

import contextlib
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

import click
from swarm_api import defaults
from swarm_api.addresses import outgoing_address
from swarm_api.checks import ESSENTIAL
from swarm_api.doctor_pb2 import Check
from swarm_api.node_pb2 import InitRequest, JoinRequest, JoinResponse, LeaveRequest, OverlayEncryption
from swarm_api.text.enums import from_label, label
from swarm_api.types_pb2 import NodeAvailability, NodeRole, PreviewLeaveRequest

from swarm_cli.actions.node_changes import check_budgets
from swarm_cli.commands.join_token import join_text, read_token, token_options
from swarm_cli.commands.unlocking import unlock_text
from swarm_cli.errors import CliError, DaemonError
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import format_option
from swarm_cli.flags.param_type import Number
from swarm_cli.flags.web import apply_web, web_options
from swarm_cli.local.consent import ask, yes_option
from swarm_cli.local.daemon import Daemon, local_node_id, node_file
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session, current

_Command = TypeVar("_Command", bound=Callable[..., Any])
_INIT_S = 120.0
_JOIN_S = 120.0  # the daemon waits for a leader, and then until the node can be used
_LEAVE_S = 120.0

availability_option = click.option(
    "--availability",
    type=click.Choice(["active", "pause", "drain"]),
    default="active",
    show_default=True,
    help="Availability of the node; only active nodes accept tasks.",
)
config_option = click.option("--config", "config_file", metavar="FILE", help="Configuration file of the daemon.")


listen_option = click.option(
    "--listen-address",
    "--listen-addr",
    metavar="HOST[:PORT]",
    default="",
    help="Address the manager listens on. Default: all interfaces, at the advertised port.",
)
data_path_option = click.option(
    "--data-path-address",
    "--data-path-addr",
    metavar="HOST|INTERFACE",
    default="",
    help="Address or interface for overlay network traffic. Default: the advertised address.",
)


def ignore_check_option(subjects: Iterable[int]) -> Callable[[_Command], _Command]:
    """Return `--ignore-check` for a command that runs these checks."""
    return click.option(
        "--ignore-check",
        "ignored",
        multiple=True,
        type=click.Choice([label(Check.Subject, subject) for subject in subjects]),
        metavar="CHECK",
        help="Ignore a failure of this 'swarm-cli doctor' check; repeatable.",
    )


ignore_option = ignore_check_option(ESSENTIAL)


@click.command()
@click.option(
    "--advertise-address",
    "--advertise-addr",
    metavar="HOST[:PORT]",
    help=f"Address to advertise to other nodes. Default: the default route's address, port {defaults.API_PORT}.",
)
@listen_option
@data_path_option
@click.option("--name", metavar="NAME", default="", help="Name of the cluster.")
@click.option(
    "--address-pool",
    "--default-addr-pool",
    "pools",
    multiple=True,
    metavar="CIDR",
    help="Subnets for overlay networks; repeatable.",
)
@click.option(
    "--subnet-prefix-length",
    "--default-addr-pool-mask-length",
    "prefix_length",
    type=Number(8, 29),
    default=defaults.SUBNET_PREFIX_LENGTH,
    show_default=True,
    help="Prefix length of each network's subnet. With 24, the first networks get larger ones.",
)
@click.option(
    "--vxlan-port",
    "--data-path-port",
    type=Number(1024, 65535),
    default=defaults.VXLAN_PORT,
    show_default=True,
    help="UDP port of overlay networks.",
)
@click.option(
    "--overlay-encryption",
    type=click.Choice(["on", "off"]),
    default="on",
    show_default=True,
    help="Encrypt overlay network traffic between nodes, with WireGuard.",
)
@click.option(
    "--ipv6",
    is_flag=True,
    help="Also publish ports on the nodes' IPv6 addresses. Implied by an IPv6 --advertise-address.",
)
@click.option("--autolock", is_flag=True, help="Require the unlock key when a manager starts.")
@web_options
@availability_option
@ignore_option
@config_option
@format_option
def init(
    advertise_address: str | None,
    listen_address: str,
    data_path_address: str,
    name: str,
    pools: tuple[str, ...],
    prefix_length: int,
    vxlan_port: int,
    overlay_encryption: str,
    ipv6: bool,
    autolock: bool,
    availability: str,
    ignored: tuple[str, ...],
    config_file: str | None,
    **web_flags: Any,
) -> None:
    """Create a cluster with this machine as its first manager.

    Starts the node's daemon (as a systemd unit, if available), creates the cluster's certificate authority, and prints
    the command to join other machines.
    """
    session = current()
    daemon = Daemon.of(session, config_file)
    refuse_second(local_node_id(session))
    address = with_port(advertise_address or default_address())
    daemon.ensure_running()
    request = InitRequest(
        advertise_address=address,
        listen_address=with_port(listen_address) if listen_address else "",
        data_path_address=data_path_address,
        name=name,
        address_pools=pools,
        subnet_prefix_length=prefix_length,
        vxlan_port=vxlan_port,
        overlay_encryption=from_label(OverlayEncryption, overlay_encryption),
        ipv6=ipv6,
        autolock=autolock,
        availability=from_label(NodeAvailability, availability),
        ignored_checks=[from_label(Check.Subject, name) for name in ignored],
    )
    request.web.enabled = True
    apply_web(request.web, web_flags)
    made = daemon.call(lambda stub: stub.Init, request, _INIT_S)
    for warning in made.warnings:
        warn(warning)
    if session.format != "table":
        print_document(made, session.format)
        return
    echo(f"The cluster is created: this node ({made.node_id}) is now a manager.\n")
    echo(join_text("worker", made.worker_token, [advertised(session, address)], made.tokens_end_at))
    echo("To add a manager, run 'swarm-cli join-token manager' and follow the instructions.")
    if made.unlock_key:
        echo()
        echo(unlock_text(made.unlock_key))


def refuse_second(node_id: str) -> None:
    """Raise CliError when this machine is a node already."""
    if node_id:
        raise CliError(
            f"This machine is node {node_id} of a cluster already; 'swarm-cli leave' takes it out of that one first."
        )


@click.command()
@click.argument("addresses", nargs=-1, required=True, metavar="HOST:PORT...")
@token_options
@click.option("--advertise-address", "--advertise-addr", metavar="HOST[:PORT]", default="", help="Advertised address.")
@listen_option
@data_path_option
@availability_option
@ignore_option
@config_option
@format_option
def join(
    addresses: tuple[str, ...],
    token: str | None,
    token_file: str | None,
    advertise_address: str,
    listen_address: str,
    data_path_address: str,
    availability: str,
    ignored: tuple[str, ...],
    config_file: str | None,
) -> None:
    """Join this machine to the cluster whose managers are at HOST:PORT.

    The token decides whether it becomes a worker or a manager; 'swarm-cli join-token' on a manager prints it.
    """
    session = current()
    if token is None and token_file is None:
        raise click.UsageError("give --token or --token-file; 'swarm-cli join-token' on a manager prints the token")
    token = read_token(token, token_file)
    remote = [with_port(address) for address in addresses]
    daemon = Daemon.of(session, config_file)
    refuse_second(local_node_id(session))
    daemon.ensure_running()
    request = JoinRequest(
        token=token,
        remote_addresses=remote,
        advertise_address=with_port(advertise_address) if advertise_address else "",
        listen_address=with_port(listen_address) if listen_address else "",
        data_path_address=data_path_address,
        availability=from_label(NodeAvailability, availability),
        ignored_checks=[from_label(Check.Subject, name) for name in ignored],
    )
    joined: JoinResponse = daemon.call(lambda stub: stub.Join, request, _JOIN_S)
    for warning in joined.warnings:
        warn(warning)
    if session.format != "table":
        print_document(joined, session.format)
        return
    role = "manager" if joined.role == NodeRole.NODE_ROLE_MANAGER else "worker"
    echo(f"This node ({joined.node_id}) joined the cluster as a {role}.")


@click.command()
@click.option(
    "--force",
    "-f",
    is_flag=True,
    help="Leave even if the quorum is lost or no manager answers; also removes damaged files.",
)
@ignore_budget_option
@yes_option
def leave(force: bool, ignore_budget: bool, yes: bool) -> None:
    """Remove this machine from its cluster.

    Its containers stop and its identity is deleted; volumes stay. The daemon also stops if 'init' or 'join' started it.
    Prompts for confirmation if the node has tasks, or if the cluster could not tolerate a manager failure afterwards.
    """
    session = current()
    daemon = Daemon.of(session)
    node = node_file(session)
    if node is None and not force:
        raise CliError("This machine is not part of a cluster: there is nothing to leave.")
    daemon.ensure_running()
    with contextlib.suppress(DaemonError):  # a node must be able to leave even if it cannot ask
        preview = daemon.call(lambda stub: stub.PreviewLeave, PreviewLeaveRequest(), _LEAVE_S)
        check_budgets(preview.blockers, ignore_budget=ignore_budget or force)
        for warning in preview.warnings:
            warn(warning)
    if node is not None and not force:
        _ask_to_leave(session, daemon, is_manager=node.is_manager, yes=yes)
    daemon.call(lambda stub: stub.Leave, LeaveRequest(force=force), _LEAVE_S)
    daemon.stop()
    echo("This node left the cluster." if node else "This machine is not a node; what was left of one is removed.")


def _ask_to_leave(session: Session, daemon: Daemon, *, is_manager: bool, yes: bool) -> None:
    """Ask for confirmation if tasks will stop, or if the quorum will suffer."""
    costs = []
    status = daemon.status()
    if tasks := status.tasks:
        costs.append(f"This node has {tasks} task{'s' if tasks > 1 else ''}, which will stop.")
    if is_manager and not status.is_copy:
        from swarm_api.client.errors import ClientError
        from swarm_api.spec.quorum_warning import cost_of_demotion

        with contextlib.suppress(ClientError):  # without an answer from a manager the daemon reports the problem
            if cost := cost_of_demotion(session.client.info(), [local_node_id(session)]):
                costs.append(cost)
    if costs:
        ask(" ".join(costs), yes=yes)


def with_port(address: str) -> str:
    """HOST or HOST:PORT as HOST:PORT."""
    from swarm_api.client.access import parse_addresses

    return parse_addresses([address])[0]


def advertised(session: Session, given: str) -> str:
    """The address of this new node, for which an interface or a name may have been `given`."""
    node = node_file(session)
    return node.advertise_address if node else given


def default_address() -> str:
    """The address of the interface that the default route leaves by; CliError when there is none."""
    try:
        return outgoing_address()
    except OSError:
        raise CliError(
            "This machine has no default route, so its address cannot be determined: give --advertise-address HOST."
        ) from None
