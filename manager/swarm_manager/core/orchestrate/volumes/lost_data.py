"""Says why a task cannot have its data, and what a user can do about it."""

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.states import has_left, is_folder

from swarm_manager.core.data.copies import Copy, is_usable, place_of
from swarm_manager.core.data.folders import folder_copies
from swarm_manager.core.data.volumes import can_mount, needed_copies
from swarm_manager.core.schedule.ways_out import as_sentence, start_empty, ways_on
from swarm_manager.core.state.snapshot import View


def lost_data(view: View, task: Task) -> str:
    """Explain why no node can give the task its data; empty if one can, be it only when it is up again."""
    for mount in task.spec.container.mounts:
        if kind_of(mount) is MountKind.VOLUME:
            needed = needed_copies(view, task, mount)
            usable = [copy for name, copy in needed if can_mount(view, task, name, copy)]
        else:
            needed = folder_copies(view, task, mount)
            usable = [copy for _, copy in needed if is_usable(view, copy)]
        if not task.slot:  # it cannot go to another node
            usable = [copy for copy in usable if copy.node_id == task.node_id or not view.node_is_gone(copy.node_id)]
        if needed and not usable:
            name, copy = min(needed, key=lambda found: found[1].node_id not in view.nodes)
            if (volume := view.named(VOLUME, name)) is not None:
                return _explain(view, task, volume, copy)
    return ""


def _explain(view: View, task: Task, volume: Volume, copy: Copy) -> str:
    name, node = name_of(volume), place_of(view, copy)
    if copy.state == Copy.STATE_OCCUPIED and not view.node_is_gone(copy.node_id):
        return (
            f"Node {node} has a copy of the volume {name} that the cluster gave up or does not know. Use it with "
            f"'swarm-cli volume move {name} {node}'. Only if no one needs its files, delete it with "
            f"'swarm-cli volume rm --node {node} {name}'."
        )
    remedy = ways_on(view, volume, copy, [task])
    if copy.node_id not in view.nodes:
        problem = f"was on node {node}, which was removed"
    elif view.node_is_gone(copy.node_id):
        problem = f"was on node {node}, which {'has left' if has_left(view.nodes[copy.node_id]) else 'is down'}"
    elif copy.state == Copy.STATE_MISSING:
        problem = f"has vanished from node {node}, or was replaced"
    else:
        problem = f"is named after what node {node} was called"
        remedy = f"mount it by that name, or {start_empty(view, volume, copy)}"
    return f"The {'folder' if is_folder(volume) else 'volume'} {name} {problem}. {as_sentence(remedy)}"
