"""Whether the move of a volume is over."""

from swarm_api.control_pb2 import GetVolumeResponse
from swarm_api.objects_pb2 import Volume
from swarm_api.states import is_moving


def move_verdict(volume: Volume) -> "GetVolumeResponse.MoveVerdict.ValueType":
    """Judge the volume's latest move."""
    if is_moving(volume):
        return GetVolumeResponse.MOVE_VERDICT_MOVING
    if any(copy.node_id in (volume.move.source_node_id, volume.move.target_node_id) for copy in volume.leftovers):
        return GetVolumeResponse.MOVE_VERDICT_CLEANING_UP
    return GetVolumeResponse.MOVE_VERDICT_AT_REST
