"""`rejoin`: bringing this machine back into its cluster when it cannot come back by itself."""

import click
from swarm_api.node_pb2 import RejoinRequest
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NodeRole

from swarm_cli.commands.cluster import config_option, data_path_option, listen_option, with_port
from swarm_cli.commands.join_token import read_token, token_options
from swarm_cli.commands.unlocking import read_unlock_key, unlock_key_option
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option
from swarm_cli.local.daemon import Daemon, local_node_id
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.units import minute
from swarm_cli.session import current

_REJOIN_S = 90.0


@click.command()
@click.argument("addresses", nargs=-1, metavar="[HOST:PORT...]")
@token_options
@click.option(
    "--advertise-address", "--advertise-addr", metavar="HOST[:PORT]", default="", help="New address of this machine."
)
@listen_option
@data_path_option
@click.option(
    "--from-own-data",
    is_flag=True,
    help="Issue the certificate from this manager's data; use when all managers' certificates have expired.",
)
@unlock_key_option
@config_option
@format_option
def rejoin(
    addresses: tuple[str, ...],
    token: str | None,
    token_file: str | None,
    advertise_address: str,
    listen_address: str,
    data_path_address: str,
    from_own_data: bool,
    asks_for_key: bool,
    config_file: str | None,
) -> None:
    """Reconnect this node to its cluster.

    Specify HOST:PORT if the managers' addresses changed, --token if the node's certificate expired, or
    --advertise-address if the node's address changed. Containers keep running.

    On a copy of a node's machine, this confirms that the copy replaces the original, with the data that it has.
    """
    session = current()
    has_token = bool(token) or token_file is not None
    if not (addresses or has_token or advertise_address or listen_address or data_path_address or from_own_data):
        raise click.UsageError(
            "nothing to change: give managers' addresses, --token, --advertise-address or --from-own-data"
        )
    if has_token and from_own_data:
        raise click.UsageError(
            "--token gets the certificate from a manager, --from-own-data issues it here: give one of them"
        )
    request = RejoinRequest(
        remote_addresses=[with_port(address) for address in addresses],
        token=read_token(token, token_file) if has_token else "",
        advertise_address=with_port(advertise_address) if advertise_address else "",
        listen_address=with_port(listen_address) if listen_address else "",
        data_path_address=data_path_address,
        from_own_data=from_own_data,
    )
    daemon = Daemon.of(session, config_file)
    if not local_node_id(session):
        raise CliError("This machine is not part of a cluster: 'swarm-cli join' makes it a node.")
    daemon.ensure_running()
    if asks_for_key:
        request.unlock_key = read_unlock_key()
    answer = daemon.call(lambda stub: stub.Rejoin, request, _REJOIN_S)
    if session.format != "table":
        print_document(answer, session.format)
        return
    who = f"This node ({answer.node_id}, a {label(NodeRole, answer.role)})"
    until = f"its certificate is valid until {minute(answer.certificate_ends)}"
    if answer.connected:
        echo(f"{who} is back in its cluster; {until}.")
    else:
        waiting_for = answer.waiting_for.rstrip(".") or "no manager has answered yet"
        echo(f"{who} has the new settings, but has no session with a leader yet ({waiting_for}); {until}.")
