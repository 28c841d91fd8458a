"""Removing volumes with their data, for `volume rm` and `down --volumes`."""

from swarm_api.client.errors import NoManagerError
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Volume
from swarm_api.states import has_options
from swarm_api.types_pb2 import NodeState

from swarm_cli.errors import CliError
from swarm_cli.session import Session


def remove_volume(session: Session, name: str, *, force: bool = False) -> None:
    """Delete a volume's data on all nodes, then the volume; with `force` also if a node cannot be asked."""
    volume = session.client.volumes.get(name)
    refused = _delete_data(session, volume)
    if refused and not force:
        raise CliError(
            f"Volume {name} is kept: {refused} Bring the node back, or forget its data with 'swarm-cli volume rm "
            f"--force {name}'."
        )
    session.client.volumes.remove(name)


def _delete_data(session: Session, volume: Volume) -> str:
    """Why the data of a node could not be deleted; empty when all were."""
    nodes = {node.id: node for node in session.client.nodes.list()}
    for leftover in volume.leftovers:
        if leftover.node_id in nodes:
            return f"node {node_name(nodes[leftover.node_id])} has yet to delete what a move left there."
    # Any engine may remember the options of a volume that all nodes reach, and would use them for the next of its name.
    is_shared = has_options(volume) and not volume.data
    for node_id in list(nodes) if is_shared else [data.node_id for data in volume.data]:
        node = nodes.get(node_id)
        if node is None:
            continue  # removed from the cluster, and its data with it
        if node.status.state != NodeState.NODE_STATE_READY:
            return f"node {node_name(node)}, which has data of it, is not ready."
        try:
            session.client.containers.delete_volume_data(volume.spec.annotations.name, node_id)
        except NoManagerError as error:  # the manager could not reach the node
            return str(error)
    return ""
