"""Whether a restore, from a file or from a target, may put data on a node where they were not before."""

from collections.abc import Collection, Iterable
from enum import Enum, auto
from typing import NamedTuple

from swarm_api.objects_pb2 import Task, Volume

from swarm_manager.core.data.copies import copy_on
from swarm_manager.core.data.inherited_mounts import slot_of
from swarm_manager.core.schedule.ways_out import nodes_with_other_data
from swarm_manager.core.state.snapshot import View


class Cause(Enum):
    """What speaks against the node."""

    TAKEN = auto()  # it has a copy or a leftover of the volume
    HIDES = auto()  # its task of a global service has another anonymous volume at that path
    SPLITS = auto()  # the tasks have their other data on another node


class Conflict(NamedTuple):
    """Why a node cannot get the data."""

    cause: Cause
    other_node: str = ""  # the name of the node that has the other data


def conflict_on(
    view: View, volume: Volume, node_id: str, tasks: Iterable[Task], absent: Collection[str] = ()
) -> Conflict | None:
    """Judge the node for the copy that these tasks mount. Data on the `absent` nodes count as lost, too."""
    if copy_on(volume, node_id) or any(leftover.node_id == node_id for leftover in volume.leftovers):
        return Conflict(Cause.TAKEN)
    if _hides_another(view, volume, node_id):
        return Conflict(Cause.HIDES)
    others = nodes_with_other_data(view, volume, tasks).difference(absent)
    if others and node_id not in others:
        return Conflict(Cause.SPLITS, min(map(view.name_of_node, others)))
    return None


def _hides_another(view: View, volume: Volume, node_id: str) -> bool:
    siblings = (view.volumes[key] for key in view.volumes_by_heir.get(volume.anonymous.heir, ()) if key != volume.id)
    rivals = (other for other in siblings if other.anonymous.target == volume.anonymous.target)
    return not volume.anonymous.slot and any(slot_of(view, other) == (0, node_id) for other in rivals)
