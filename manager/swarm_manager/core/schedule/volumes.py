"""Named volumes hold tasks on the nodes that have their data.

A volume of Docker's driver `local` is a folder of one node.  A task that moves to another node gets an empty volume of
the same name there, and its data stay behind.  So the state records which nodes have data of which volume, and for
which tasks.  A task goes back to the data of its own slot; one of another service, which shares the volume, goes to
any node that has the data.  A further slot of a service gets its own volume, wherever it is placed.

Volumes that one service mounts together have to be on one node, also when other services are the first to use them.

The record is made when a task is assigned, and outlives the service: a stack that is removed and deployed again finds
its data.  Only `volume rm` or the removal of the node ends it.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice
from typing import Any

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import OBJECT_KIND_VOLUME, Node, Task, Volume, VolumeMove
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.templates import TemplateError, as_pattern, expand, expand_container, values_of
from swarm_api.spec.validation_container import VOLUME_NAME
from swarm_api.spec.written_data import is_local, written_data
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.states import is_moving
from swarm_api.types_pb2 import TASK_STATE_REJECTED, Mount

from swarm_manager.core.schedule.folders import held_folders
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

MAX_USERS = 10_000  # slots that a volume remembers, beyond one for each node: it must fit into an entry of the log


def has_local_volumes(spec: TaskSpec) -> bool:
    """Whether the task has volumes whose data are on its node alone."""
    return any(map(is_local, spec.container.mounts))


def has_local_data(spec: TaskSpec) -> bool:
    """Say whether the task has local volumes, or writes a folder of its node."""
    return has_local_volumes(spec) or bool(written_data(spec))


def node_with_folders(view: View, task: Task) -> str:
    """The node on which the task's predecessor found the paths that it binds; empty if there is none to go back to."""
    previous = view.tasks.get(task.replaces) if task.replaces and not task.moved else None
    if previous is None or previous.status.state == TASK_STATE_REJECTED:
        return ""
    return previous.node_id if any(mount.type == Mount.TYPE_BIND for mount in task.spec.container.mounts) else ""


def local_volumes(task: Task, node: Node) -> list[str]:
    """The names of these volumes on a node."""
    return [mount.source for mount in _local_mounts(task, node)]


def _local_mounts(task: Task, node: Node) -> list[Mount]:
    """The mounts of these volumes, with templates such as `data-{{.Task.Slot}}` expanded as the node does.

    Those that the node is going to refuse are left out.
    """
    written = ContainerSpec(mounts=filter(is_local, task.spec.container.mounts))
    try:
        mounts = expand_container(written, values_of(task, node.id, node.description)).mounts if written.mounts else ()
    except TemplateError:
        return []
    return [mount for mount in mounts if VOLUME_NAME.fullmatch(mount.source)]


def nodes_with_data(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Each volume that decides where the task may run, with the nodes that have its data."""
    mounts = list(filter(is_local, task.spec.container.mounts))
    is_new = bool(mounts)
    for mount in mounts:
        names = _possible_names(view, task, mount.source)
        data = [one for name in names for one in _data_of(view, name)]
        is_new = is_new and not data
        own = [one for one in data if user_of(task) in one.users]
        own = own or [copy for copy in data if _is_left_to(view, copy, task)]
        makes_its_own = any(
            user.startswith(f"{task.service_annotations.name}/") for one in data for user in one.users[:1]
        )
        if own or (data and not makes_its_own):
            name = names.pop() if len(names) == 1 else mount.source
            yield name, frozenset(one.node_id for one in own or data)
    if is_new and task.slot:
        yield from islice(_places_of_companions(view, {mount.source for mount in mounts}), 1)


def _is_left_to(view: View, data: Volume.NodeData, task: Task) -> bool:
    """Say whether a service that is removed made these data, for the slot that the task has now."""
    maker = data.users[0].partition("/")[0] if data.users else ""
    return f"{maker}/{task.slot}" in data.users and view.named(SERVICE, maker) is None


def _places_of_companions(view: View, names: set[str]) -> Iterator[tuple[str, frozenset[str]]]:
    """Yield the volumes and folders next to which new volumes have to begin, with their nodes."""
    together = _mounted_with(view, names)
    for name in sorted(together):
        if nodes := nodes_of_volume(view, name):
            yield name, nodes
    users = (
        service
        for service in view.services.values()
        if any(mount.source in together for mount in service.spec.task.container.mounts)
    )
    for service in sorted(users, key=name_of):
        yield from held_folders(view, name_of(service), service.spec.task)


def closed_nodes(volume: Volume) -> frozenset[str]:
    """The nodes on which no task may have the volume: both ends of its move, and those that must delete a copy."""
    closed = {leftover.node_id for leftover in volume.leftovers} | set(volume.removal.node_ids)
    if is_moving(volume):
        closed.add(volume.move.target_node_id)
        if volume.move.phase != VolumeMove.PHASE_CHECKING:
            closed.add(volume.move.source_node_id)
    return frozenset(closed)


def nodes_closed_to(view: View, task: Task) -> Iterator[tuple[str, frozenset[str]]]:
    """Each volume of the task that has `closed_nodes`, with these."""
    for mount in filter(is_local, task.spec.container.mounts):
        for name in sorted(_possible_names(view, task, mount.source)):
            if (volume := view.named(VOLUME, name)) is not None and (closed := closed_nodes(volume)):
                yield name, closed


def must_release_volume(view: View, task: Task, node: Node) -> bool:
    """Whether the task has a volume that is closed on its node."""
    if not has_local_volumes(task.spec):
        return False
    volumes = (view.named(VOLUME, name) for name in local_volumes(task, node))
    return any(volume is not None and node.id in closed_nodes(volume) for volume in volumes)


def nodes_of_volume(view: View, name: str) -> frozenset[str]:
    """Return the nodes that have data of the volume."""
    return frozenset(data.node_id for data in _data_of(view, name))


def records_of(view: View, mount: Mount) -> list[Volume]:
    """Return what the state has of the mount's volume or folder; for a template, of each name that it may become."""
    name = mount.source if mount.type == Mount.TYPE_VOLUME else data_folder(mount)
    if (pattern := as_pattern(name)) != name:
        return [volume for volume in view.volumes.values() if fnmatchcase(name_of(volume), pattern)]
    volume = view.named(VOLUME, name)
    return [] if volume is None else [volume]


def _data_of(view: View, name: str) -> list[Volume.NodeData]:
    volume = view.named(VOLUME, name)
    return [one for one in volume.data if one.node_id in view.nodes] if volume is not None else []


def _mounted_with(view: View, names: set[str]) -> set[str]:
    """These volumes, those that a service mounts together with one of them, and so on."""
    specs = (one.spec for one in view.services.values() if len(one.spec.task.container.mounts) > 1)
    groups = [
        {mount.source for mount in spec.task.container.mounts if is_local(mount)}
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
            names.add(expand(source, values_of(task, node.id, node.description)))
    return names


def record_volumes(txn: PlanningTransaction, tasks: Iterable[Task]) -> None:
    """Note that the nodes of these tasks have data of their volumes from now on."""
    for task in tasks:
        for mount in _local_mounts(task, txn.nodes[task.node_id]):
            volume_id = txn.id_of_name(OBJECT_KIND_VOLUME, mount.source)
            known = Volume() if volume_id is None else txn.volumes[volume_id]
            here = next((one for one in known.data if one.node_id == task.node_id), None)
            is_full = sum(len(one.users) for one in known.data) >= MAX_USERS
            if here is not None and (is_full or user_of(task) in here.users):
                continue
            txn.put(OBJECT_KIND_VOLUME, _with_user(txn, known, mount, task))


def user_of(task: Task) -> str:
    """The task's slot, as a volume knows it: `shop_db/1`; of a global service `logs/*`."""
    return f"{task.service_annotations.name}/{task.slot or '*'}"


def _with_user(txn: PlanningTransaction, known: Volume, mount: Mount, task: Task) -> Volume:
    volume = copy_of(known)
    if not volume.id:
        volume.id = next(txn.fresh_ids)
        volume.spec.annotations.name = mount.source
        volume.spec.annotations.labels.update(mount.volume_labels)
        volume.meta.created_at.CopyFrom(txn.now)
    data: Any = next((one for one in volume.data if one.node_id == task.node_id), None)
    if data is None:
        data = volume.data.add(node_id=task.node_id, created_at=txn.now)
    data.users.append(user_of(task))
    return volume
