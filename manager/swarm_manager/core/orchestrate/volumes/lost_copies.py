"""The two ways on when a copy of a volume is out of reach: restore it on another node, or give it up.

Theory of operation
    A restore changes the record only after the node has all files on its disk.  Until then the tasks wait for the old
    copy, so a restore that fails or is killed cannot make them start empty.

    The commit that replaces or drops a copy also ends the tasks that still have it, whatever their restart policy.
    The copy itself stays on its disk.  If its node returns, no record has its id, so no task gets it.
"""

from collections.abc import Collection

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.objects_pb2 import Node, Task, Volume
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN

from swarm_manager.core.data.copies import Copy, adopt, copies_of, copy_on
from swarm_manager.core.orchestrate.volumes.volume_removal import drop_copy, holders
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def missed_since_ns(node: Node) -> int:
    """Return since when a down node counts as lost. One that is away on purpose does so when it is overdue."""
    return max(ns(node.status.since), ns(node.status.expected_by))


def is_out_of_reach(view: View, copy: Copy) -> bool:
    """Say whether the copy's node is down or removed, or does not have it."""
    return view.node_is_gone(copy.node_id) or copy.state in (Copy.STATE_MISSING, Copy.STATE_OCCUPIED)


def out_of_reach(view: View, volume: Volume) -> list[Copy]:
    """Return the copies that a restore on another node may replace."""
    return [copy for copy in copies_of(view, volume) if is_out_of_reach(view, copy)]


def restored(volume: Volume, node_id: str, source_id: str, now: Timestamp) -> Volume:
    """Return the volume with the files on `node_id` in place of its copy on `source_id`, if it has one there."""
    changed = copy_of(volume) if source_id == node_id else without_copy(volume, node_id)
    copy = copy_on(changed, source_id) or changed.data.add(created_at=now)
    adopt(copy, node_id)
    copy.restores += 1
    return changed


def without_copy(volume: Volume, node_id: str) -> Volume:
    """Return the volume without its copy on a node, so that the slots which used it start empty."""
    drop_copy(changed := copy_of(volume), node_id)
    return changed


def tasks_given_up(view: View, volume: Volume, node_ids: Collection[str]) -> list[Task]:
    """Return the tasks that wait with the volume on those of these nodes that are gone, changed to stop."""
    held = (task for node_id in filter(view.node_is_gone, node_ids) for task in holders(view, volume, node_id))
    tasks = [copy_of(task) for task in held if is_live(task) and is_wanted(task)]
    for task in tasks:
        task.desired_state = TASK_STATE_SHUTDOWN
    return tasks
