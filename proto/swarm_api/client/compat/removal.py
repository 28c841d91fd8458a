"""Removes stacks and volumes step by step, with the RPCs of 0.2."""

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NoManagerError, NotFoundError, PreconditionError
from swarm_api.containers_pb2 import DeleteVolumeDataRequest
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.control_pb2 import (
    GetRequest,
    ListRequest,
    RemoveRequest,
    RemoveStackRequest,
    RemoveStackResponse,
    StackChange,
)
from swarm_api.ids import new_id
from swarm_api.kinds import VOLUME, name_of
from swarm_api.naming import node_name
from swarm_api.spec.stack_parts import StackRemoval
from swarm_api.states import has_options
from swarm_api.types_pb2 import NodeState


def remove_stack(connection: ManagerConnection, request: RemoveStackRequest) -> RemoveStackResponse:
    """Remove all but the volumes, which the answer only names."""
    try:
        removal = StackRemoval(
            request, request.id, connection.call(lambda stub: stub.ListServices, ListRequest()).services
        )
    except ValueError as error:
        raise NotFoundError(str(error)) from None
    response = RemoveStackResponse(warnings=removal.warnings())
    stacks = connection.call(lambda stub: stub.ListStacks, ListRequest()).stacks
    if any(name_of(summary.stack) == request.id for summary in stacks):
        plain = RemoveStackRequest(id=request.id, keep_services=removal.kept, request_id=request.request_id)
        if request.HasField("stop_grace_period"):
            plain.stop_grace_period.CopyFrom(request.stop_grace_period)
        response.MergeFrom(connection.call(lambda stub: stub.RemoveStack, plain))
    else:
        response.was_missing = True
    volumes = connection.call(lambda stub: stub.ListVolumes, ListRequest()).volumes if request.remove_volumes else ()
    for volume, reason in removal.volumes(volumes):
        action = StackChange.ACTION_UNCHANGED if reason else StackChange.ACTION_REMOVED
        response.changes.add(kind=VOLUME.number, id=volume.id, name=name_of(volume), action=action, changed=reason)
    return response


def delete_volume(connection: ManagerConnection, name: str, *, force: bool = False) -> None:
    """Delete a volume's data on all nodes, then the volume; with `force` also if a node cannot be asked."""
    volume = connection.call(lambda stub: stub.GetVolume, GetRequest(id=name)).volume
    nodes = {node.id: node for node in connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes}
    name = name_of(volume)

    def refuse(why: str) -> None:
        if not force:
            raise PreconditionError(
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
            deletion = DeleteVolumeDataRequest(volume=volume.id, node_id=node.id)
            connection.call_on(lambda channel: ContainersStub(channel).DeleteVolumeData, deletion)
        except NoManagerError as error:  # the manager could not reach the node
            refuse(f"{error} Bring it back.")
    connection.call(lambda stub: stub.RemoveVolume, RemoveRequest(id=volume.id, request_id=new_id()))
