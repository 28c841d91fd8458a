"""What happens to volumes."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.spec.field_diff import changed_fields

from swarm_manager.core.state.snapshot import View

_WORDS = {VolumeMove.PHASE_CHECKING: "moving", VolumeMove.PHASE_DONE: "moved", VolumeMove.PHASE_FAILED: "not moved"}


def events_of_volume(view: View, old: Volume | None, new: Volume) -> Iterator[ClusterEvent]:
    """Its creation, a change of its spec, and the beginning and the end of each move."""
    move = new.move
    if old is None:
        yield ClusterEvent(action="create")
    elif fields := changed_fields(old.spec, new.spec):
        yield ClusterEvent(action="update", reason=fields)
    elif move.phase != old.move.phase and move.phase in _WORDS:
        way = f"from {view.name_of_node(move.source_node_id)} to {view.name_of_node(move.target_node_id)}"
        yield ClusterEvent(action="update", reason=f"{_WORDS[move.phase]} {way}: {move.message}".removesuffix(": "))
