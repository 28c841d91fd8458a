"""Named volumes hold tasks on the nodes that have their data.

A volume of Docker's driver `local` is a folder of one node.  A task that moves to another node gets an empty volume of
the same name there, and its data stay behind.  So the state records which nodes have data of which volume, and for
which tasks.  A task goes back to the data of its own slot.  Any other task joins a copy that exists, unless each
replica is to have its own (`sharing.py`).

Volumes that one service mounts together have to be on one node, also when other services are the first to use them.

The record is made when a task is assigned, and outlives the service: a stack that is removed and deployed again finds
its data.  It also outlives its node.  Only `volume rm` ends it, unless no task ever started with it.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import OBJECT_KIND_VOLUME, Node, Task, Volume, VolumeMove
from swarm_api.spec._mount_kinds import MountKind, kind_of, of_kind
from swarm_api.spec.anonymous_volumes import ENGINE_GIVEN_NAME
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.spec.templates import TemplateError, expand
from swarm_api.states import is_moving, is_standalone
from swarm_api.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_REJECTED, ExpectedData, Mount

from swarm_manager.core.data.claims import (
    MAX_USERS,
    Claim,
    add_claim,
    claim_of,
    claims_on,
    count_claims,
    has_claim,
    maker_of,
    slots_of,
)
from swarm_manager.core.data.copies import (
    BLOCKED,
    Copy,
    copies_of,
    copy_on,
    expectation,
    holds_data,
    is_abandoned,
    is_of_machine,
    is_usable,
    records_of,
)
from swarm_manager.core.data.folders import folder_copies, held_folders, owner_of, tied_folders
from swarm_manager.core.data.inherited_mounts import origin_of_unrecorded
from swarm_manager.core.data.mounts import local_data, local_mounts, local_volumes
from swarm_manager.core.data.sharing import Copies, copies_for_task, has_writer
from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def node_with_folders(view: View, task: Task) -> str:
    """The node on which the task's predecessor found the paths that it binds; empty if there is none to go back to."""
    previous = view.tasks.get(task.replaces) if task.replaces and not task.moved else None
    if not task.replaces:
        previous = _task_under_former_name(view, task)
    if previous is None or previous.status.state == TASK_STATE_REJECTED:
        return ""
    return previous.node_id if any(mount.type == Mount.TYPE_BIND for mount in task.spec.container.mounts) else ""


def _task_under_former_name(view: View, task: Task) -> Task | None:
    """Return the slot's task in a service that this one replaces. It may write for the first time as it stops."""
    formers = (other for other in retiring_after(view, task.service_id) if task.service_id in other.retiring.data_heirs)
    tasks = (old for other in formers for old in view.tasks_of_service(other.id).values())
    return min((old for old in tasks if old.slot == task.slot and is_live(old)), key=lambda old: old.id, default=None)


def nodes_with_data(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Each volume that decides where the task may run, with the nodes that have its data."""
    mounts = of_kind(task.spec.container.mounts, MountKind.VOLUME)
    for mount in mounts:
        if task.slot and (needed := needed_copies(view, task, mount)):
            names = {name for name, _ in needed}
            nodes = frozenset(copy.node_id for name, copy in needed if can_mount(view, task, name, copy))
            yield names.pop() if len(names) == 1 else mount.source, nodes
        elif is_standalone(task) and (nodes := _nodes_with_unrecorded(view, mount.source)):
            yield mount.source, nodes
    if mounts and task.slot:
        copies = (found for mount in mounts for found in _named_copies(view, task, mount))
        if all(is_abandoned(view, name, copy) for name, copy in copies):
            yield from islice(_places_of_companions(view, {mount.source for mount in mounts}, task.slot), 1)


def _nodes_with_unrecorded(view: View, name: str) -> frozenset[str]:
    """Find another container's anonymous volume that has no data yet. It may get them as that container stops."""
    if not ENGINE_GIVEN_NAME.fullmatch(name):
        return frozenset()
    reported = ((task, volume) for task in view.tasks.values() for volume in task.status.container.anonymous_volumes)
    return frozenset(task.node_id for task, volume in reported if volume.name == name and is_live(task))


def needed_copies(view: View, task: Task, mount: Mount) -> list[tuple[str, Copy]]:
    """Return the copies of which the task must get one, with their volumes' names; none if it may begin a new one."""
    found = _named_copies(view, task, mount)
    own = [(name, copy) for name, copy in found if has_claim(copy, claim_of(task))]
    own = own or [(name, copy) for name, copy in found if _is_left_to(view, name, copy, task)]
    if not task.slot:  # the slot of a global service is its machine
        own = [(name, copy) for name, copy in own if is_of_machine(view, copy, task.node_id)]
    if not own:
        return _shared_copies(view, task, mount)
    return [] if all(is_abandoned(view, name, copy) for name, copy in own) else own


def has_claimed_volume(view: View, task: Task) -> bool:
    """Say whether the task's slot has a claim on a copy of one of its volumes."""
    copies = (copy for mount in task.spec.container.mounts for _, copy in _named_copies(view, task, mount))
    return any(has_claim(copy, claim_of(task)) for copy in copies)


def _shared_copies(view: View, task: Task, mount: Mount) -> list[tuple[str, Copy]]:
    """Return the copies of which a slot without a claim must get one; none if it may begin its own."""
    if not task.slot:  # a global service has a copy on each node
        return []
    found = [(name, copy) for name, copy in _named_copies(view, task, mount) if not is_abandoned(view, name, copy)]
    service = owner_of(task.service_annotations.name, task.spec)
    is_separate = copies_for_task(view, task, mount) is not Copies.ONE
    if mount.project_folder and not is_separate:
        claimed = [(name, copy) for name, copy in found if copy.users]
        return sorted(claimed, key=lambda one: ns(one[1].created_at))[:1]
    if mount.read_only and (mount.project_folder or has_writer(view, mount.source)):  # its own copy would stay empty
        return _in_use_by_slots(found)
    if is_separate and not task.spec.one_off:
        return [(name, copy) for name, copy in found if not _is_of_other_slot(view, name, copy, service)]
    return [(name, copy) for name, copy in found if slots_of(copy, service)] or _in_use_by_slots(found)


def _in_use_by_slots(copies: list[tuple[str, Copy]]) -> list[tuple[str, Copy]]:
    """Leave out the copies that only a global service has, if there are others."""
    return [(name, copy) for name, copy in copies if any(claim.slot for claim in claims_on(copy))] or copies


def _is_of_other_slot(view: View, name: str, copy: Copy, service: str) -> bool:
    return bool(slots_of(copy, service) or slots_of(copy, _former_maker(view, name, copy)))


def can_mount(view: View, task: Task, name: str, copy: Copy) -> bool:
    """Say whether the task would get this copy on the copy's node, whose id or hostname may be part of the name."""
    if not is_usable(view, copy):
        return False
    is_literal = any(mount.source == name for mount in task.spec.container.mounts)
    return is_literal or name in local_volumes(task, view.nodes[copy.node_id])


def _named_copies(view: View, task: Task, mount: Mount) -> list[tuple[str, Copy]]:
    names = _possible_names(view, task, mount.source)
    found = [(name, copy) for name in sorted(names) for copy in _data_of(view, name)]
    if ".Node." in mount.source:  # also those that are named after what a node was called
        former = sorted(set(map(name_of, records_of(view, mount))) - names)
        if former:
            others = (other.source for other in task.spec.container.mounts if other.source != mount.source)
            taken = {name for source in others for name in _possible_names(view, task, source)}
            copies = ((name, copy) for name in former if name not in taken for copy in _data_of(view, name))
            found += [(name, copy) for name, copy in copies if has_claim(copy, claim_of(task))]
    if mount.volume_driver_opts.get("type") == "tmpfs":  # nothing is lost with its node
        return [(name, copy) for name, copy in found if copy.node_id in view.nodes]
    return found


def _former_maker(view: View, name: str, copy: Copy) -> str:
    """Name the service that made the copy, if it is removed or no longer mounts the volume."""
    maker = maker_of(copy)
    service = view.named(SERVICE, maker)
    return maker if service is None or service.retiring.pruned or not mounted_by([service.spec])(name) else ""


def _is_left_to(view: View, name: str, copy: Copy, task: Task) -> bool:
    """Say whether a former service had these data in the slot that the task has now."""
    return has_claim(copy, Claim(_former_maker(view, name, copy), task.slot or None))


def slots_with_data(view: View, service: str, volume: Volume) -> set[int]:
    """Return the slots of a service that have a copy of the volume, or that one is left to."""
    slots = set()
    for copy in volume.data:
        slots |= slots_of(copy, service) | slots_of(copy, _former_maker(view, name_of(volume), copy))
    return slots


def _places_of_companions(view: View, names: set[str], slot: int) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield the volumes and folders next to which new volumes have to begin, with their nodes."""
    together = _mounted_with(view, names)
    for name in sorted(together):
        copies = (copy for copy in _data_of(view, name) if not is_abandoned(view, name, copy))
        if nodes := frozenset(copy.node_id for copy in copies if copy.node_id in view.nodes):
            yield name, nodes
    users = (
        service
        for service in view.services.values()
        if any(mount.source in together for mount in service.spec.task.container.mounts)
    )
    for service in sorted(users, key=name_of):
        yield from held_folders(view, name_of(service), service.spec.task)
        yield from tied_folders(view, name_of(service), service.spec.task, slot)


def closed_nodes(volume: Volume) -> frozenset[str]:
    """The nodes on which no task may have the volume: both ends of its move, and those busy with their copy."""
    closed = {leftover.node_id for leftover in volume.leftovers} | {*volume.removal.node_ids, *volume.stopped_for}
    if is_moving(volume):
        closed.add(volume.move.target_node_id)
        if volume.move.phase != VolumeMove.PHASE_CHECKING:
            closed.add(volume.move.source_node_id)
    return frozenset(closed)


def nodes_closed_to(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Each volume of the task that has `closed_nodes`, with these."""
    for mount in task.spec.container.mounts:
        is_volume = kind_of(mount) is MountKind.VOLUME
        names = _possible_names(view, task, mount.source) if is_volume else {data_folder(mount)}
        for name in sorted(names):
            if (volume := view.named(VOLUME, name)) is not None and (closed := closed_nodes(volume)):
                yield name, closed


def nodes_blocked_for(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield each volume and folder of the task that is missing or occupied somewhere, with these nodes."""
    for mount in task.spec.container.mounts:
        is_volume = kind_of(mount) is MountKind.VOLUME
        copies = _named_copies(view, task, mount) if is_volume else folder_copies(view, task, mount)
        if blocked := frozenset(copy.node_id for _, copy in copies if copy.state in BLOCKED):
            yield mount.source, blocked


def must_release_volume(view: View, task: Task, node: Node) -> bool:
    """Whether the task has a volume or folder that is closed on its node."""
    if not task.spec.container.mounts:
        return False
    volumes = (view.named(VOLUME, name) for name in local_data(task, node))
    return any(volume is not None and node.id in closed_nodes(volume) for volume in volumes)


def has_lost_volume(view: View, task: Task, node: Node) -> bool:
    """Say whether a volume of the task is no longer recorded on its node, but elsewhere."""
    volumes = (view.named(VOLUME, name) for name in local_volumes(task, node))
    return any(volume is not None and volume.data and copy_on(volume, node.id) is None for volume in volumes)


def nodes_of_volume(view: View, name: str) -> frozenset[str]:
    """Return the nodes that have data of the volume."""
    return frozenset(data.node_id for data in _data_of(view, name) if data.node_id in view.nodes)


def _data_of(view: View, name: str) -> list[Volume.NodeData]:
    return copies_of(view, view.named(VOLUME, name))


def _mounted_with(view: View, names: set[str]) -> set[str]:
    """These volumes, those that a service mounts together with one of them, and so on."""
    specs = (one.spec for one in view.services.values() if len(one.spec.task.container.mounts) > 1)
    groups = [
        {mount.source for mount in spec.task.container.mounts if kind_of(mount) is MountKind.VOLUME}
        for spec in specs
        if not is_on_every_node(spec)
    ]
    while joined := [group for group in groups if group & names and not group <= names]:
        names = names.union(*joined)
    return names


def _possible_names(view: View, task: Task, source: str) -> set[str]:
    """The names that the volume may have, as its template may name the node, which is not chosen yet."""
    if "{{" not in source:
        return {source}
    nodes = view.nodes.values() if ".Node." in source else [Node(id=task.node_id)]
    names = set()
    for node in nodes:
        with suppress(TemplateError):  # the node refuses the task
            names.add(expand(source, values_on(task, node)))
    return names


def record_volumes(txn: PlanningTransaction, tasks: Iterable[Task]) -> None:
    """Note that the nodes of these tasks have data of their volumes from now on."""
    for task in tasks:
        for mount in local_mounts(task, txn.nodes[task.node_id]):
            volume_id = txn.id_of_name(OBJECT_KIND_VOLUME, mount.source)
            known = Volume() if volume_id is None else txn.volumes[volume_id]
            here = next((one for one in known.data if one.node_id == task.node_id), None)
            if here is not None and (count_claims(known) >= MAX_USERS or has_claim(here, claim_of(task))):
                continue
            txn.put(OBJECT_KIND_VOLUME, _with_claim(txn, known, mount, task))


def expected_data(view: View, task: Task) -> list[ExpectedData]:
    """Return what the task's node must find, once its volumes are recorded."""
    # A volume with options only names data that lie elsewhere, and the engine fails without them.
    names = (mount.source for mount in local_mounts(task, view.nodes[task.node_id]) if not mount.volume_driver_opts)
    copies = {name: copy_on(view.named(VOLUME, name), task.node_id) for name in names}
    for mount in task.spec.container.mounts:
        copies |= {path: copy for path, copy in folder_copies(view, task, mount) if copy.node_id == task.node_id}
    return [expectation(name, copy) for name, copy in copies.items() if copy is not None]


def _with_claim(txn: PlanningTransaction, known: Volume, mount: Mount, task: Task) -> Volume:
    volume = copy_of(known)
    if not volume.id:
        volume.id = next(txn.fresh_ids)
        volume.spec.annotations.name = mount.source
        volume.spec.annotations.labels.update(mount.volume_labels)
        volume.meta.created_at.CopyFrom(txn.now)
        if origin := origin_of_unrecorded(txn, mount.source):
            volume.anonymous.CopyFrom(origin)  # so that it stays in its container's namespace
    is_checked = not mount.volume_driver_opts and task.status.state == TASK_STATE_ASSIGNED
    data = copy_on(volume, task.node_id)
    replaced = [copy for copy in volume.data if len(volume.data) == 1 or has_claim(copy, claim_of(task))]
    for copy in replaced:
        if task.slot and copy.node_id != task.node_id and is_abandoned(txn, mount.source, copy):
            volume.data.remove(copy)
    if data is None:
        data = volume.data.add(node_id=task.node_id, created_at=txn.now, id=task.id if is_checked else "")
    if is_checked and not holds_data(data):
        data.state = Copy.STATE_PLANNED
    if (service := txn.services.get(task.service_id)) and 0 < service.spec.replicated.replicas < task.slot:
        volume.has_slot_gaps = True
    maker = _former_maker(txn, mount.source, data)
    add_claim(data, claim_of(task))
    if maker and task.slot and not any(_is_left_to(txn, mount.source, copy, task) for copy in volume.data):
        add_claim(data, Claim(maker, task.slot))  # so that the slot finds the copy after the next rename, too
    return volume
