"""Folders of nodes hold the services that bind them, as volumes do.

A folder's record is a volume whose name is the path. It binds only the services that claim it: for another one, the
same path may mean another node's folder. Without a claim a task may go anywhere, and a node that lacks the path rejects
it. There are two kinds of claim:

* A whole service or container is *placed* on the nodes that have its paths (`core/mounts`).
* A slot is *tied* to the copy in which it has written (`core/orchestrate/slot_data/claims.py`).
"""

from collections.abc import Collection, Iterator

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec.constraints import meets_hard_constraints, parse_constraints
from swarm_api.spec.host_paths import data_folder, is_below
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.networks import sharing
from swarm_api.spec.written_data import NO_IDENTITY, written_data
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import PATH_KIND_LOCAL, PATH_KIND_SHARED, PATH_KIND_UNKNOWN, Mount

from swarm_manager.core.data.claims import Claim, claims_on, drop_claims, has_claim, services_of, slots_of
from swarm_manager.core.data.copies import Copy, copies_of, is_of_machine, records_of
from swarm_manager.core.data.mounts import bound_path, machine_paths, makes_folder
from swarm_manager.core.data.replaced_folders import is_scratch
from swarm_manager.core.data.silent_engines import has_lost_engine
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.node_resources import DRAINED
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View

_by_writer = Lookup(VOLUME, lambda one: (name for copy in one.data if copy.is_written for name in services_of(copy)))


def is_tied(copy: Copy) -> bool:
    """Say whether any slot is tied to this copy of a folder."""
    return any(claim.slot is not None for claim in claims_on(copy))


def holds_slots(copy: Copy) -> bool:
    """Say whether tied slots must stay with the copy. A file holds them only once it is written."""
    if copy.is_written:
        return copy.path_kind != PATH_KIND_SHARED
    if copy.path_kind == PATH_KIND_UNKNOWN:
        return copy.id != NO_IDENTITY  # which is all that a copy that 0.3 has stored says of a folder on NFS
    return copy.path_kind == PATH_KIND_LOCAL


def tied_copies(view: View, path: str, service: str) -> list[Copy]:
    """Return the copies of the folder that hold a slot of the service."""
    copies = copies_of(view, view.named(VOLUME, path))
    return [copy for copy in copies if holds_slots(copy) and slots_of(copy, service)]


def untie(folder: Volume, copy: Copy, service: str, slots: Collection[int] | None = None) -> None:
    """Free these slots of the service, or all."""
    freed = {Claim(service, slot) for slot in (slots_of(copy, service) if slots is None else slots)}
    drop_claims(folder, copy, freed.__contains__)


def is_used_elsewhere(view: View, folder: Volume, node_id: str) -> bool:
    """Say whether tasks on other nodes have the same files, so that stopping this node's leaves them in use."""
    shared = {copy.node_id for copy in folder.data if copy.path_kind == PATH_KIND_SHARED}
    if node_id not in shared:
        return False
    others = (other for other in shared - {node_id} if not view.node_is_gone(other))
    tasks = (task for other in others for task in view.tasks_on_node(other).values() if is_live(task))
    return any(name_of(folder) in written_data(task.spec) for task in tasks)


def recorded_nodes(view: View, path: str, service: str | None = None) -> frozenset[str]:
    """Return the nodes on which this service, or any, has the folder."""
    volume = view.named(VOLUME, path)
    if volume is None:
        return frozenset()
    used = (data for data in volume.data if service is None or has_claim(data, Claim(service)))
    return frozenset(data.node_id for data in used if data.node_id in view.nodes)


def held_folders(view: View, service: str, spec: TaskSpec) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield each folder that holds the service, with the nodes that have it."""
    owner = owner_of(service, spec)
    for mount in spec.container.mounts:
        nodes = frozenset(copy.node_id for copy in _placed_copies(view, owner, mount) if copy.node_id in view.nodes)
        if not nodes:
            continue
        # A pinned service follows its constraint, but not to a machine that took the name of a lost one.
        is_held = mount.bind_create_on_only_node or spec.HasField("standalone") or all(map(view.node_is_gone, nodes))
        if is_held or _may_stay(view, owner, spec, nodes):
            yield data_folder(mount), nodes
    for path in machine_paths(spec):
        if nodes := recorded_nodes(view, path, owner):
            yield path, nodes


def _may_stay(view: View, name: str, spec: TaskSpec, nodes: frozenset[str]) -> bool:
    """Say whether the service's mode and constraints let it keep to these nodes."""
    service = view.named(SERVICE, name)
    if service is not None and is_on_every_node(service.spec):
        return False
    constraints = parse_constraints(spec.placement.constraints, skip_unreadable=True)
    return any(meets_hard_constraints(constraints, view.nodes[node_id]) for node_id in nodes)


def tied_folders(view: View, service: str, spec: TaskSpec, slot: int) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield each folder to which this numbered slot is tied, with the node that has it."""
    for mount in spec.container.mounts if slot else ():
        if found := _copies_of_slot(view, mount, Claim(owner_of(service, spec), slot)):
            yield found[0][0], frozenset(copy.node_id for _, copy in found if copy.node_id in view.nodes)


def _copies_of_slot(view: View, mount: Mount, claim: Claim) -> list[tuple[str, Copy]]:
    if not (path := bound_path(mount)):
        return []
    own = _claimed_copies(view, records_of(view, mount), claim)
    return own or _claimed_copies(view, written_relatives(view, path, claim.service), claim)


def written_relatives(view: View, path: str, service: str) -> list[Volume]:
    """Return the folders inside and around this one that the service has written, as before its mount was widened."""
    written = sorted(_by_writer.find(view, service), key=name_of)
    others = (folder for folder in written if name_of(folder) != path)
    return [folder for folder in others if is_below(name_of(folder), path) or is_below(path, name_of(folder))]


def _claimed_copies(view: View, records: list[Volume], claim: Claim) -> list[tuple[str, Copy]]:
    copies = ((name_of(folder), copy) for folder in records for copy in _holding_copies(view, folder))
    return [(path, copy) for path, copy in copies if has_claim(copy, claim) and holds_slots(copy)]


def _holding_copies(view: View, folder: Volume) -> list[Copy]:
    return [copy for copy in copies_of(view, folder) if not is_left_behind(view, folder, copy)]


def is_left_behind(view: View, folder: Volume, copy: Copy) -> bool:
    """Say whether the copy is scratch on a node that runs no tasks, so that its tasks go on elsewhere."""
    if not copy.is_temporary:
        return False
    is_lost = view.node_is_gone(copy.node_id) or has_lost_engine(view, copy.node_id)
    is_closed = is_lost or view.facts[copy.node_id].refusal == DRAINED
    return is_closed and is_scratch(view, folder, copy)


def folder_copies(view: View, task: Task, mount: Mount) -> list[tuple[str, Copy]]:
    """Return the copies that the task's slot, or else its service, has of the mount's folder, each with the path."""
    owner = owner_of(task.service_annotations.name, task.spec)
    own = _copies_of_slot(view, mount, Claim(owner, task.slot))
    if not task.slot:  # the slot of a global service is its machine
        own = [(path, copy) for path, copy in own if is_of_machine(view, copy, task.node_id)]
    placed = [(data_folder(mount), copy) for copy in _placed_copies(view, owner, mount)]
    if any(path == data_folder(mount) for path, _ in own):
        return own
    return placed or own


def _placed_copies(view: View, service: str, mount: Mount) -> list[Copy]:
    """Return the copies of the mount's folder on which the service was placed."""
    folder = view.named(VOLUME, bound_path(mount))
    if folder is None:
        return []
    copies = [copy for copy in _holding_copies(view, folder) if has_claim(copy, Claim(service))]
    # A container's folder may be recorded before its node says that it lies on a file server.
    is_shared = len(copies) == 1 and copies[0].path_kind == PATH_KIND_SHARED and not copies[0].only_found
    return [] if is_shared and folder.of_containers and not mount.bind_create_on_only_node else copies


def folders_to_make(view: View, task: Task) -> list[str]:
    """Return the paths that the task's node makes: those that a deploy has placed, that await a dump, or scratch."""
    made = {data_folder(mount) for mount in task.spec.container.mounts if makes_folder(mount)}
    placed = [path for path, _ in held_folders(view, task.service_annotations.name, task.spec) if path in made]
    for mount in task.spec.container.mounts:
        for path, copy in folder_copies(view, task, mount):
            if copy.node_id == task.node_id and copy.state == Copy.STATE_PLANNED and is_tied(copy):
                placed.append(path)
    placed += [path for path in sorted(made) if _has_copy_left_behind(view, path)]
    return list(dict.fromkeys(placed))


def _has_copy_left_behind(view: View, path: str) -> bool:
    folder = view.named(VOLUME, path)
    return folder is not None and any(is_left_behind(view, folder, copy) for copy in folder.data)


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
