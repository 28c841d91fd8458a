"""Folders of nodes hold the services that bind them, as volumes do.

A deploy decides on which nodes a service has a folder (`core/mounts/folder_places.py`), and records that as a volume
whose name is the path.  The record binds only the services that it names: for another one, the same path may mean
another node's folder.  Without a record a task may go anywhere, and a node that lacks the path rejects it.
A folder with backups holds its service in any case (`folder_ties.py`).
"""

from collections.abc import Iterator

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Task
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.networks import sharing
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.schedule.copies import Copy, copies_of, is_of_machine
from swarm_manager.core.schedule.folder_ties import is_tied, tied_copies, tied_slots
from swarm_manager.core.state.snapshot import View


def folder_user(service: str) -> str:
    """Name a service as the record of a folder does: all its slots share the folder."""
    return f"{service}/*"


def recorded_nodes(view: View, path: str, service: str | None = None) -> frozenset[str]:
    """Return the nodes on which this service, or any, has the folder."""
    volume = view.named(VOLUME, path)
    if volume is None:
        return frozenset()
    used = (data for data in volume.data if service is None or folder_user(service) in data.users)
    return frozenset(data.node_id for data in used if data.node_id in view.nodes)


def held_folders(view: View, service: str, spec: TaskSpec) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield each folder that holds the service, with the nodes that have it."""
    for mount in spec.container.mounts:
        if (path := _tracked_path(mount)) and (nodes := recorded_nodes(view, path, owner_of(service, spec))):
            # A pinned service follows its constraint, but not to a machine that took the name of a lost one.
            is_held = mount.bind_create_on_only_node or all(map(view.node_is_gone, nodes))
            if is_held:
                yield path, nodes


def tied_folders(view: View, service: str, spec: TaskSpec, slot: int) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield each folder with backups that holds this numbered slot, with the node that has it."""
    for path in filter(None, map(data_folder, spec.container.mounts)):
        if slot and (copies := _copies_of_slot(view, path, owner_of(service, spec), slot)):
            yield path, frozenset(copy.node_id for copy in copies if copy.node_id in view.nodes)


def _copies_of_slot(view: View, path: str, service: str, slot: int) -> list[Copy]:
    return [copy for copy in tied_copies(view, path, service) if slot in tied_slots(copy, service)]


def folders_to_make(view: View, task: Task) -> list[str]:
    """Return the paths that the task's node makes: those that a deploy has placed, and those that await a dump."""
    placed = [path for path, _ in held_folders(view, task.service_annotations.name, task.spec)]
    for mount in task.spec.container.mounts:
        for path, copy in folder_copies(view, task, mount):
            if copy.node_id == task.node_id and copy.state == Copy.STATE_PLANNED and is_tied(copy):
                placed.append(path)
    return list(dict.fromkeys(placed))


def folder_copies(view: View, task: Task, mount: Mount) -> list[tuple[str, Copy]]:
    """Return the copies that the task's slot, or else its service, has of the mount's folder, each with the path."""
    owner = owner_of(task.service_annotations.name, task.spec)
    own = _copies_of_slot(view, data_folder(mount), owner, task.slot)
    if not task.slot:  # the slot of a global service is its machine
        own = [copy for copy in own if is_of_machine(view, copy, task.node_id)]
    if own:
        return [(data_folder(mount), copy) for copy in own]
    path, user = _tracked_path(mount), folder_user(owner)
    return [(path, copy) for copy in copies_of(view, view.named(VOLUME, path)) if user in copy.users]


def _tracked_path(mount: Mount) -> str:
    return data_folder(mount) if mount.bind_create_on_only_node or mount.bind_create_source else ""


def owner_of(service: str, spec: TaskSpec) -> str:
    """Name the service whose spec this is: for a one-off job, the one that it was made from."""
    return service.rpartition("_run_")[0] if spec.one_off else service


def nodes_with_folders(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield the folders that hold the task, and those of its sidecars, which have to follow it."""
    name = task.service_annotations.name
    yield from held_folders(view, name, task.spec)
    yield from tied_folders(view, name, task.spec, task.slot)
    yield from _stopped_folders(view, task)
    for sidecar_id in sorted(view.services_in_network(sharing(name))):
        sidecar = view.services[sidecar_id]
        if not sidecar.pending_delete:
            yield from held_folders(view, name_of(sidecar), sidecar.spec.task)
            yield from tied_folders(view, name_of(sidecar), sidecar.spec.task, task.slot)


def _stopped_folders(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield the folders whose backup or restore stopped the task's predecessor. That is no reason to leave the node."""
    previous = view.tasks.get(task.replaces)
    if previous is None or not task.slot:
        return
    for path in filter(None, map(data_folder, task.spec.container.mounts)):
        folder = view.named(VOLUME, path)
        if folder is not None and previous.node_id in folder.stopped_for:
            yield path, frozenset([previous.node_id])
