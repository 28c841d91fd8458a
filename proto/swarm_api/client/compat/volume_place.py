"""Gives a volume a node before it is restored, with the RPCs of 0.2."""

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import PreconditionError
from swarm_api.control_pb2 import (
    CreateVolumeRequest,
    Filter,
    GetRequest,
    ListRequest,
    MoveVolumesRequest,
)
from swarm_api.ids import new_id
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.types_pb2 import Annotations


def place_volume(connection: ManagerConnection, name: str, node: str) -> None:
    """Create the volume if it is missing, and give it `node` if no node has its data."""
    found = connection.call(lambda stub: stub.ListVolumes, ListRequest(filter=Filter(names=[name]))).volumes
    node_ids = {known.id for known in connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes}
    if any(data.node_id in node_ids for volume in found for data in volume.data):
        return
    if not node:
        raise PreconditionError(f"No node has data of the volume {name} yet; choose one with --node.")
    node = connection.call(lambda stub: stub.GetNode, GetRequest(id=node)).node.id
    if not found:
        spec = VolumeSpec(annotations=Annotations(name=name))
        connection.call(lambda stub: stub.CreateVolume, CreateVolumeRequest(spec=spec, request_id=new_id()))
    move = MoveVolumesRequest(volumes=[name], target=node, source=node, request_id=new_id())
    connection.call(lambda stub: stub.MoveVolumes, move)
