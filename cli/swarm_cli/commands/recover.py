"""`recover`: the remaining manager of a cluster that lost its quorum becomes its only one."""

import click
from swarm_api.node_pb2 import RecoverRequest

from swarm_cli.commands.cluster import config_option
from swarm_cli.commands.unlocking import read_unlock_key, unlock_key_option
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option
from swarm_cli.local.consent import ask, yes_option
from swarm_cli.local.daemon import Daemon, local_node_id
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.session import current

_RECOVER_S = 180.0
_CONSEQUENCE = (
    "This makes this node the cluster's only manager, with the state that it has. Acknowledged writes that never "
    "reached it are lost, and the other managers come back as workers. If you can bring those managers back, do that "
    "instead."
)


@click.command()
@click.option(
    "--force-new-cluster", is_flag=True, help="Required: confirms that the other managers will not come back."
)
@click.option("--even-with-quorum", is_flag=True, help="Recover even if the other managers have a leader.")
@unlock_key_option
@yes_option
@config_option
@format_option
def recover(
    force_new_cluster: bool, even_with_quorum: bool, asks_for_key: bool, yes: bool, config_file: str | None
) -> None:
    """Recover from a loss of quorum, using this manager's state.

    This manager becomes the only one and keeps its state: services, secrets, nodes, tokens. Workers reconnect
    automatically, and their containers keep running. Former managers that return become workers; promote them to
    restore redundancy.
    """
    session = current()
    if not force_new_cluster:
        raise click.UsageError("recover abandons all other managers: confirm that with --force-new-cluster")
    daemon = Daemon.of(session, config_file)
    if not local_node_id(session):
        raise CliError("This machine is not part of a cluster: run this on the manager that is left.")
    ask(_CONSEQUENCE, yes=yes)
    daemon.ensure_running()
    unlock_key = read_unlock_key() if asks_for_key else ""
    request = RecoverRequest(even_with_quorum=even_with_quorum, unlock_key=unlock_key)
    made = daemon.call(lambda stub: stub.Recover, request, _RECOVER_S)
    if session.format != "table":
        print_document(made, session.format)
        return
    echo(f"This node ({made.node_id}) is now the only manager of cluster {made.cluster_id}, in epoch {made.epoch}.")
    if made.unconfirmed:
        entries = "log entry" if made.unconfirmed == 1 else "log entries"
        echo(f"It also kept {made.unconfirmed} {entries} that may not have been committed.")
    if made.former_managers:
        echo(
            f"Former managers, workers now: {', '.join(made.former_managers)}. 'swarm-cli node promote' makes those "
            "that come back managers again; 'swarm-cli node rm' removes those that do not."
        )
