"""Says why a task cannot have its data, and what a user can do about it."""

from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Task
from swarm_api.spec.written_data import is_local

from swarm_manager.core.schedule.copies import Copy, copies_of, is_usable, place_of
from swarm_manager.core.schedule.folders import folder_copies
from swarm_manager.core.schedule.volumes import can_mount, needed_copies
from swarm_manager.core.state.snapshot import View


def lost_data(view: View, task: Task) -> str:
    """Explain why no node can give the task its data; empty if one can, be it only when it is up again."""
    for mount in task.spec.container.mounts:
        if is_local(mount):
            needed = needed_copies(view, task, mount)
            usable = [copy for name, copy in needed if can_mount(view, task, name, copy)]
            if not task.slot:  # it cannot go to another node
                usable = [
                    copy for copy in usable if copy.node_id == task.node_id or not view.node_is_gone(copy.node_id)
                ]
        else:
            needed = folder_copies(view, task, mount)
            usable = [copy for _, copy in needed if is_usable(view, copy)]
        if needed and not usable:
            return _explain(view, *min(needed, key=lambda found: found[1].node_id not in view.nodes))
    return ""


def _explain(view: View, name: str, copy: Copy) -> str:
    node = place_of(view, copy)
    if copy.state == Copy.STATE_OCCUPIED:
        return (
            f"Node {node} has a copy of the volume {name} that the cluster gave up or does not know. Use it with "
            f"'swarm-cli volume move {name} {node}', or delete it with 'swarm-cli volume rm --node {node} {name}'."
        )
    is_gone, is_path = view.node_is_gone(copy.node_id), name.startswith("/")
    has_others = len(copies_of(view, view.named(VOLUME, name))) > 1
    which = f"--node {copy.node_id if is_gone else node} " if has_others else ""
    give_up = f"start empty with 'swarm-cli volume rm --force {which}{name}'" + (" and a deploy" if is_path else "")
    source = f"--from {copy.node_id} " if has_others and is_gone else ""
    restore = f"'swarm-cli volume restore --force {source}--node {'NODE' if is_gone else node} {name} FILE'"
    if is_gone:
        problem = f"was on node {node}, which {'is down' if copy.node_id in view.nodes else 'was removed'}"
        remedy = "Join that machine again" + ("" if is_path else f", restore a backup with {restore}")
    elif copy.state == Copy.STATE_MISSING:
        problem = f"has vanished from node {node}, or was replaced"
        remedy = "Put its files back" if is_path else f"Restore a backup with {restore}"
    else:
        problem, remedy = f"is named after what node {node} was called", "Mount it by that name"
    return f"The {'folder' if is_path else 'volume'} {name} {problem}. {remedy}, or {give_up}."
