"""The deletion of a volume on all its nodes, as changes to the state.  `leader/volume_remover.py` asks the nodes.

Theory of operation
    One commit sets `Volume.removal` with the nodes that have data.  From then on no task that mounts the volume is
    placed (`data_waits`).  When its last tasks have ended, each node deletes its copy and leaves the list.  With the
    last one the record goes, and only that frees the name: a service that is deployed meanwhile waits, and then
    starts with a new volume.  It neither sees a part of the old data nor loses its own.

    A container that is not a task would hold up the removal for an unknown time, and the data would vanish whenever
    it goes.  So the removal is given up, as Docker refuses it.

    A removal that `defers` frees the name when only nodes that are down are left: a record of another name takes over
    their copies.  A new volume can then begin elsewhere.  When such a node returns, new tasks wait for its deletion.
"""

from swarm_api.ids import short_id
from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Node, Task, Volume
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.states import has_options, is_folder

from swarm_manager.core.access.changes import volume_patterns
from swarm_manager.core.data.copies import copy_on, forget_given_up, holds_data, is_usable, note_given_up
from swarm_manager.core.data.keeping import writes_of
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.data.volumes import closed_nodes
from swarm_manager.core.orchestrate.specs.stop_order import is_ending
from swarm_manager.core.orchestrate.volumes.volume_moves import next_tasks, why_unfit
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.core.state.snapshot import View


def nodes_to_clear(view: View, volume: Volume) -> list[str]:
    """Return the nodes that may have something under the volume's name."""
    # Any engine may remember the options of a volume that all nodes reach, and would use them for the next of its name.
    if has_options(volume) and not volume.data:
        return sorted(view.nodes)
    # What occupies a copy's place was never part of this volume.
    own = [data.node_id for data in volume.data if data.node_id in view.nodes and data.state != data.STATE_OCCUPIED]
    return [*(node_id for node_id in _nodes_with_outdated_copy(view, volume) if node_id not in own), *own]


def _nodes_with_outdated_copy(view: View, volume: Volume) -> list[str]:
    """Return those that are up. With no newer copy in reach, return none: theirs may be all that is left."""
    if all(data.state != data.STATE_PRESENT or view.node_is_gone(data.node_id) for data in volume.data):
        return []
    return [node_id for node_id in volume.outdated_node_ids if not view.node_is_gone(node_id)]


def volumes_of(view: View, task: Task) -> set[str]:
    """Return the names of the volumes that the task mounts, local or not."""
    return {*volume_patterns(task.spec), *local_volumes(task, view.nodes.get(task.node_id, Node()))}


def _folders_of(view: View, task: Task) -> set[str]:
    return {*map(data_folder, task.spec.container.mounts), *(write.path for write in writes_of(view, task))}


def holders(view: View, volume: Volume, node_id: str) -> list[Task]:
    """Return the node's tasks that mount the volume, ended ones too."""
    placed = (task for task in view.tasks_on_node(node_id).values() if is_assigned(task) and task.spec.container.mounts)
    if is_folder(volume):
        return [task for task in placed if name_of(volume) in _folders_of(view, task)]
    return [task for task in placed if name_of(volume) in volumes_of(view, task)]


def returning(view: View, volume: Volume, node_id: str) -> list[Task]:
    """Return the tasks that are about to get the node's copy, such as those that a backup or restore has held back."""
    copy = copy_on(volume, node_id)
    if copy is None or not is_usable(view, copy) or view.facts[node_id].refusal:
        return []
    node = view.nodes[node_id]
    return [
        task
        for service, next_task in next_tasks(view, [volume], node)
        for task in view.tasks_of_service(service.id).values()
        if task.slot == next_task.slot and not is_assigned(task) and not why_unfit(view, task, node)
    ]


def clear_node(volume: Volume, node_id: str) -> None:
    """Note that a node's copy is deleted or forgotten."""
    volume.removal.node_ids.remove(node_id)
    volume.removal.message = ""
    drop_copy(volume, node_id)
    if volume.removal.keeps_volume and not volume.removal.node_ids:
        volume.ClearField("removal")


def skip_node(view: View, volume: Volume, node_id: str) -> None:
    """Go on without a node that is gone, whose copy stays on its disk."""
    copy = copy_on(copy_of(volume), node_id)
    clear_node(volume, node_id)
    note_given_up(view, volume, copy)


def is_made_again(view: View, volume: Volume) -> bool:
    """Say whether a service that is meant to run gets a new volume of this name once it is deleted."""
    services = (service for service in view.services.values() if not is_ending(service))
    return mounted_by(spec for service in services for spec in specs_in_use(service))(name_of(volume))


def successor(view: View, deleted: Volume, new_id: str) -> Volume | None:
    """Return the record of the next volume of this name, if it has to go on listing given-up copies."""
    if not deleted.given_up_node_ids or not is_made_again(view, deleted):
        return None
    volume = Volume(id=new_id, given_up_node_ids=deleted.given_up_node_ids)
    volume.spec.annotations.CopyFrom(deleted.spec.annotations)
    return volume


def set_aside(volume: Volume, new_id: str) -> Volume:
    """Return the record that goes on with a deferred removal under another name."""
    removal = Volume.Removal(id=new_id, node_ids=volume.removal.node_ids, former_name=name_of(volume))
    removal.only_with_labels.update(volume.removal.only_with_labels)
    rest = Volume(id=new_id, removal=removal)
    rest.spec.annotations.name = f"{name_of(volume)}.deleted-{short_id(new_id)}"
    for copy in volume.data:
        rest.data.add(node_id=copy.node_id, created_at=copy.created_at)
    return rest


def as_on_nodes(volume: Volume) -> Volume:
    """Return the volume under the name that engines and tasks know."""
    named = copy_of(volume)
    named.spec.annotations.name = volume.removal.former_name or name_of(volume)
    return named


def has_newer_data(view: View, volume: Volume, node_id: str) -> bool:
    """Say whether a later volume of the former name has got this node, as by a restore or a move."""
    later = view.named(VOLUME, volume.removal.former_name)
    return later is not None and (copy_on(later, node_id) is not None or node_id in closed_nodes(later))


def drop_copy(volume: Volume, node_id: str) -> None:
    """Forget what a node has of the volume."""
    forget_given_up(volume, node_id)
    for leftover in [leftover for leftover in volume.leftovers if leftover.node_id == node_id]:
        volume.leftovers.remove(leftover)
    for data in [data for data in volume.data if data.node_id == node_id]:
        if holds_data(data) and data.users:
            for earlier in [earlier for earlier in volume.displaced if set(earlier.users) <= set(data.users)]:
                volume.displaced.remove(earlier)
            volume.displaced.add(users=data.users)
        volume.data.remove(data)


def give_up(volume: Volume, why: str) -> None:
    """End the removal, and keep the copies that are left."""
    volume.ClearField("removal")
    volume.removal_error = why
