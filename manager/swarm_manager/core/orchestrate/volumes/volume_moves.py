"""The move of volumes to another node, as changes to the state.  `leader/volume_mover.py` does the work in between.

Theory of operation
    CHECKING -> STOPPING -> COPYING -> DONE, or from any of the first three to FAILED.

    `Volume.data` names the source until the one commit that makes the move DONE, and the target from then on, so tasks
    never have two places to choose from.  That commit follows the target's word that the whole copy is on its disk.
    While CHECKING, the target gets the images of the running tasks, so none stops for a start that cannot succeed.
    From STOPPING on, the planner stops the tasks on the source, and their replacements wait (`closed_nodes`).

    The commit that ends a move also notes the copy that has lost, the source's or the target's, as a leftover.  No task
    gets it, and it is deleted whenever its node can be reached, if the copy that has won still exists.

    The cluster cannot stop all writers: people start containers, too.  So the source's files have a fingerprint from
    COPYING on.  The move is DONE, and the source's copy deleted, only while they still have it.

    Volumes that a task mounts together share one move, and change their phase in one commit.
"""

from collections.abc import Iterator, Sequence

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Node, Service, Task, Volume, VolumeMove
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_moving, is_wanted
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount

from swarm_manager.core.data.claims import (
    claims_on,
)
from swarm_manager.core.data.copies import adopt, records_named
from swarm_manager.core.data.inherited_mounts import inherit, kept_for, slot_of
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.data.project_folders import inherit_folders
from swarm_manager.core.data.volumes import nodes_with_data
from swarm_manager.core.orchestrate.specs.given_files import is_irreplaceable
from swarm_manager.core.orchestrate.specs.roles import is_run_of_one_shot
from swarm_manager.core.orchestrate.specs.running_one_shots import awaited_run
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.schedule.filters import filters_for
from swarm_manager.core.schedule.nodes import NodeInfo
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.snapshot import View


def finish(volume: Volume) -> None:
    """Make the target's copy the volume's data."""
    move = volume.move
    for data in volume.data:
        if data.node_id == move.source_node_id:
            adopt(data, move.target_node_id)
    for earlier in volume.leftovers:
        if (earlier.kept_node_id, earlier.kept_copy_id) == (move.source_node_id, move.source_copy_id):
            earlier.kept_node_id, earlier.kept_copy_id = move.target_node_id, move.id
    old = volume.leftovers.add(node_id=move.source_node_id, copy_id=move.source_copy_id)
    old.fingerprint, old.kept_node_id, old.kept_copy_id = move.source_fingerprint, move.target_node_id, move.id
    move.phase, move.message, move.copied_bytes = VolumeMove.PHASE_DONE, "", move.size_bytes


def fail(volume: Volume, why: str) -> None:
    """End the move, with the data where they were."""
    move = volume.move
    if move.phase == VolumeMove.PHASE_COPYING:
        partial = volume.leftovers.add(node_id=move.target_node_id, copy_id=move.id)
        partial.kept_node_id, partial.kept_copy_id = move.source_node_id, move.source_copy_id
    move.phase, move.message = VolumeMove.PHASE_FAILED, why


def volumes_of_move(view: View, move_id: str) -> list[Volume]:
    """The volumes that share a move, by name."""
    return sorted((volume for volume in view.volumes.values() if volume.move.id == move_id), key=name_of)


def writers(view: View, volumes: Sequence[Volume]) -> list[Task]:
    """The tasks on the source that have one of the moving volumes and have not ended."""
    source, names = view.nodes[volumes[0].move.source_node_id], set(map(name_of, volumes))
    placed = (task for task in view.tasks_on_node(source.id).values() if is_live(task) and is_assigned(task))
    return [task for task in placed if names.intersection(local_volumes(task, source))]


def awaits_move(view: View, task: Task) -> bool:
    """Say whether the task waits for its volume to move between two nodes that are up."""
    if is_assigned(task) or not is_wanted(task):
        return False
    for name, node_ids in nodes_with_data(view, task):
        for move in (volume.move for volume in records_named(view, name) if is_moving(volume)):
            is_stopped = move.source_node_id in node_ids and move.phase != VolumeMove.PHASE_CHECKING
            if is_stopped and not any(map(view.node_is_gone, (move.source_node_id, move.target_node_id))):
                return True
    return False


def arriving_tasks(view: View, volumes: Sequence[Volume]) -> list[Task]:
    """Return the running tasks that the move stops, as the target needs them to get their images beforehand."""
    arriving = []
    for task in writers(view, volumes):
        if task.status.state == TASK_STATE_RUNNING:
            bare = Task(id=task.id, service_id=task.service_id, slot=task.slot, spec=task.spec)
            bare.service_annotations.CopyFrom(task.service_annotations)
            bare.node_id = volumes[0].move.target_node_id
            del bare.spec.container.mounts[:]
            bare.spec.container.mounts.extend(one for one in task.spec.container.mounts if one.type == Mount.TYPE_IMAGE)
            bare.spec.container.ClearField("secrets")
            bare.spec.container.ClearField("configs")
            arriving.append(bare)
    return arriving


def arriving_specs(view: View, node_id: str) -> Iterator[TaskSpec]:
    """Yield the specs whose images the node may be getting for a move."""
    for volume in view.volumes.values():
        move = volume.move
        is_coming = is_moving(volume) and move.target_node_id == node_id and move.source_node_id in view.nodes
        if is_coming:
            yield from (task.spec for task in writers(view, [volume]))


def obstacles(view: View, volumes: Sequence[Volume]) -> Iterator[tuple[Service, str]]:
    """The services that could not follow the moving volumes, each with the rest of a sentence that says why."""
    move, names = volumes[0].move, set(map(name_of, volumes))
    source, target = view.nodes[move.source_node_id], view.nodes[move.target_node_id]
    users = list(next_tasks(view, volumes, source))
    running = {task.service_id: task for task in writers(view, volumes)}
    irreplaceable = {task.service_id for task in writers(view, volumes) if is_irreplaceable(view, task)}
    for service, task in users:
        mounted = local_volumes(task, source)
        if is_on_every_node(service.spec) or mounted != local_volumes(task, target):
            yield service, "has a volume of its own on each node"
        elif service.id in irreplaceable:
            yield service, "would lose files that were copied into a container; remove it first, and create it again"
        elif service.id in running and is_run_of_one_shot(view, service, running[service.id]):
            yield service, "is a one-shot that is running; wait for its end"
        elif service.id in running and awaited_run(view, running[service.id]):
            yield service, "is needed by a one-shot that is running; wait for its end"
        elif others := [name for name in mounted if name not in names and _is_on(view, name, source)]:
            yield service, f"also mounts {', '.join(others)}; name all its volumes in one command"
        elif shared_service(task.spec) not in ("", *(name_of(user) for user, _ in users)):
            yield service, "shares the network of a service that stays"
        elif why := why_unfit(view, task, target):
            yield service, f"could not run there, as that node {why}"


def next_tasks(view: View, volumes: Sequence[Volume], source: Node) -> Iterator[tuple[Service, Task]]:
    """What the next task of each slot that uses the data would be; its service may be stopped now."""
    copies = (data for volume in volumes for data in volume.data if data.node_id == source.id)
    for name, slot in sorted({claim for copy in copies for claim in claims_on(copy)}, key=str):
        service = view.named(SERVICE, name)
        if service is None or service.pending_delete:
            continue
        for spec in specs_in_use(service):
            task = Task(service_id=service.id, service_annotations=service.spec.annotations, spec=spec.task)
            task.slot = slot or 0
            task.endpoint.CopyFrom(service.endpoint)
            key = (task.slot, "" if task.slot else source.id)
            inherit(task, (volume for volume in kept_for(view, service) if slot_of(view, volume) == key))
            inherit_folders(view, task)
            if set(map(name_of, volumes)).intersection(local_volumes(task, source)):
                yield service, task


def _is_on(view: View, name: str, node: Node) -> bool:
    volume = view.named(VOLUME, name)
    return volume is not None and any(data.node_id == node.id for data in volume.data)


def why_unfit(view: View, task: Task, node: Node) -> str:
    """What keeps the task from the node, apart from its volumes, and from affinities to tasks that may move with it."""
    bare = copy_of(task)
    del bare.spec.container.mounts[:]
    bare.spec.container.mounts.extend(filter(data_folder, task.spec.container.mounts))
    info = NodeInfo(node.id, view.facts[node.id], view.load_of(node.id))
    info.of_service = sum(t.service_id == task.service_id and is_live(t) for t in view.tasks_on_node(node.id).values())
    return next((test.one for test in filters_for(view, bare, affinities=()) if not test.admits(info)), "")
