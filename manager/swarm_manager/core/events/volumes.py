"""What happens to volumes."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.spec.field_diff import changed_fields

from swarm_manager.core.data.copies import Copy, holds_data, place_of
from swarm_manager.core.state.snapshot import View

_WORDS = {VolumeMove.PHASE_CHECKING: "moving", VolumeMove.PHASE_DONE: "moved", VolumeMove.PHASE_FAILED: "not moved"}


def events_of_volume(view: View, old: Volume | None, new: Volume) -> Iterator[ClusterEvent]:
    """Its creation, a change of its spec, a copy that starts empty, and the beginning and the end of each move."""
    move = new.move
    if old is None:
        yield ClusterEvent(action="create")
    elif fields := changed_fields(old.spec, new.spec):
        yield ClusterEvent(action="update", reason=fields)
    elif move.phase != old.move.phase and move.phase in _WORDS:
        way = f"from {view.name_of_node(move.source_node_id)} to {view.name_of_node(move.target_node_id)}"
        yield ClusterEvent(action="update", reason=f"{_WORDS[move.phase]} {way}: {move.message}".removesuffix(": "))
    elif new.displaced:
        yield from _recreations(view, old, new)


def _recreations(view: View, old: Volume, new: Volume) -> Iterator[ClusterEvent]:
    node_ids = {copy.node_id for copy in new.data}
    given_up = (copy for copy in old.data if copy.node_id not in node_ids and holds_data(copy))
    for lost in given_up:
        for copy in new.data:
            is_restored = copy.created_at == lost.created_at  # it is planned too, until its dump is loaded
            if copy.state == Copy.STATE_PLANNED and copy not in old.data and not is_restored:
                reason = f"recreated empty on {place_of(view, copy)}; the copy on {place_of(view, lost)} is given up"
                yield ClusterEvent(action="update", reason=reason)
