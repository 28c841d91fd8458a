"""What the state knows of one copy of a volume or folder: a `Volume.NodeData`."""

from fnmatch import fnmatchcase

from swarm_api.kinds import VOLUME, is_removed, name_of
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Volume
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.project_folders import folder_of_volume
from swarm_api.spec.templates import as_pattern
from swarm_api.states import is_folder, is_wanted
from swarm_api.types_pb2 import ExpectedData, Mount

from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

Copy = Volume.NodeData
#: The node does not have what the state says, so no task gets the volume there.
BLOCKED = frozenset({Copy.STATE_MISSING, Copy.STATE_OCCUPIED})

_by_project_folder = Lookup(VOLUME, lambda volume: filter(None, [folder_of_volume(name_of(volume))]))


def copy_on(volume: Volume | None, node_id: str) -> Copy | None:
    """Return the volume's copy on a node."""
    return next((copy for copy in volume.data if copy.node_id == node_id), None) if volume else None


def is_abandoned(view: View, name: str, copy: Copy) -> bool:
    """Say whether the scheduler chose the copy's node for tasks that never started with it, and never will."""
    if copy.state != Copy.STATE_PLANNED or not copy.id:
        return False
    coming = (task for task in view.tasks_on_node(copy.node_id).values() if is_live(task) and is_wanted(task))
    return not any(data.name == name for task in coming for data in task.data)


def records_of(view: View, mount: Mount) -> list[Volume]:
    """Return what the state has of the mount's volume or folder; for a template, of each name that it may become."""
    if kind_of(mount) is MountKind.PROJECT_FOLDER:
        return _by_project_folder.find(view, mount.project_folder)
    return records_named(view, mount.source if mount.type == Mount.TYPE_VOLUME else data_folder(mount))


def records_named(view: View, name: str) -> list[Volume]:
    """Return the record of this name or path, or those that its templates may stand for."""
    if (pattern := as_pattern(name)) != name:
        return [volume for volume in view.volumes.values() if fnmatchcase(name_of(volume), pattern)]
    volume = view.named(VOLUME, name)
    return [] if volume is None else [volume]


def holds_data(copy: Copy) -> bool:
    """Say whether the copy exists or did, so that an empty one must not take its place."""
    if copy.state == Copy.STATE_UNCHECKED:
        return bool(copy.users)
    return copy.state in (Copy.STATE_PRESENT, Copy.STATE_MISSING)


def is_lost(view: View, copy: Copy) -> bool:
    """Say whether it held data, and has vanished from its node or was removed with it."""
    return copy.state == Copy.STATE_MISSING or (copy.node_id not in view.nodes and holds_data(copy))


def is_usable(view: View, copy: Copy) -> bool:
    """Say whether a task may get the copy whenever its node is up."""
    return copy.node_id in view.nodes and copy.state not in BLOCKED


def is_of_machine(view: View, copy: Copy, node_id: str) -> bool:
    """Say whether the copy is on this node, or was on a lost one whose hostname it has taken."""
    if copy.node_id == node_id or node_id not in view.nodes:
        return True
    was_here = copy.node_name == machine_hostname(view.nodes[node_id])
    return was_here and holds_data(copy) and view.node_is_gone(copy.node_id)


def expectation(name: str, copy: Copy) -> ExpectedData:
    """Return what the copy's node has to find."""
    return ExpectedData(name=name, id=copy.id, is_new=not holds_data(copy), restores=copy.restores)


def copies_of(view: View, volume: Volume | None) -> list[Copy]:
    """Return the copies that count: all but those of removed nodes that never held data."""
    return [copy for copy in volume.data if copy.node_id in view.nodes or holds_data(copy)] if volume else []


def folder_copies_by_age(view: View, folder: str, *, unclaimed: bool = False) -> list[tuple[Volume, Copy]]:
    """Return the claimed copies of a project's folder with their volumes, the oldest first."""
    volumes = (volume for volume in _by_project_folder.find(view, folder) if not is_removed(volume))
    copies = [(volume, copy) for volume in volumes for copy in copies_of(view, volume) if copy.users or unclaimed]
    return sorted(copies, key=lambda found: (ns(found[1].created_at), found[0].id, found[1].node_id))


def place_of(view: View, copy: Copy) -> str:
    """Name the copy's node, also a removed one."""
    return view.name_of_node(copy.node_id) if copy.node_id in view.nodes else copy.node_name or copy.node_id


def adopt(copy: Copy, node_id: str) -> None:
    """Let what this node has under the volume's name be the copy: after a move, a restore, or on a user's word."""
    copy.node_id, copy.state, copy.id, copy.node_name = node_id, Copy.STATE_PRESENT, "", ""
    copy.ClearField("original_id")
    copy.ClearField("awaits_deploy")


def note_given_up(view: View, volume: Volume, copy: Copy | None) -> None:
    """Remember a copy that the volume no longer counts, if its files stay on a node that is down."""
    if copy is None or is_folder(volume) or copy.state in (Copy.STATE_PLANNED, Copy.STATE_MISSING):
        return
    if view.node_is_gone(copy.node_id):
        node_ids = {*volume.given_up_node_ids, copy.node_id}
        volume.given_up_node_ids[:] = sorted(node_id for node_id in node_ids if node_id in view.nodes)


def forget_given_up(volume: Volume, node_id: str) -> None:
    """Note that a node has no given-up copy any more: it is deleted, replaced or in use again."""
    for node_ids in (volume.given_up_node_ids, volume.outdated_node_ids):
        if node_id in node_ids:
            node_ids.remove(node_id)
