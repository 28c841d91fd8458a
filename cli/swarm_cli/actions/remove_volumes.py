"""Removing volumes with their data, for `volume rm` and `down --volumes`."""

from swarm_api.client.errors import NoManagerError
from swarm_api.naming import node_name
from swarm_api.states import has_options
from swarm_api.types_pb2 import NodeState

from swarm_cli.errors import CliError
from swarm_cli.session import Session


def remove_volume(session: Session, name: str, *, force: bool = False) -> None:
    """Delete a volume's data on all nodes, then the volume; with `force` also if a node cannot be asked."""
    client = session.client
    volume, nodes = client.volumes.get(name), {node.id: node for node in client.nodes.list()}

    def refuse(why: str) -> None:
        if not force:
            raise CliError(
                f"Volume {name} is kept: {why} Or forget that copy with 'swarm-cli volume rm --force {name}'."
            )

    # Any engine may remember the options of a volume that all nodes reach, and would use them for the next of its name.
    is_shared = has_options(volume) and not volume.data
    places = [node for node in nodes.values() if is_shared or any(data.node_id == node.id for data in volume.data)]
    ready = [node for node in places if node.status.state == NodeState.NODE_STATE_READY]
    for node in places:
        if node not in ready:
            refuse(f"node {node_name(node)}, which has data of it, is not ready. Bring it back.")
    for leftover in volume.leftovers:
        if leftover.node_id in nodes:
            refuse(f"node {node_name(nodes[leftover.node_id])} has yet to delete what a move left there. Wait for it.")
    for node in ready:
        try:
            client.containers.delete_volume_data(volume.id, node.id)
        except NoManagerError as error:  # the manager could not reach the node
            refuse(f"{error} Bring it back.")
    client.volumes.remove(volume.id)
