"""Proposes the moves that would save the volumes which a change to nodes strands."""

from collections.abc import Iterator, Sequence

from swarm_api.control_pb2 import MoveVolumesRequest
from swarm_api.kinds import TASK, VOLUME, is_removed, name_of
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.states import has_options, is_folder, is_moving

from swarm_manager.core.data.copies import copy_on
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.data.volumes import closed_nodes
from swarm_manager.core.node_changes.impact import NodeChanges, Stranded
from swarm_manager.core.orchestrate.slots.single_runs import way_to_end
from swarm_manager.core.orchestrate.specs.running_one_shots import awaited_run
from swarm_manager.core.orchestrate.volumes.volume_moves import finish, obstacles, writers
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction


def evacuation(view: View, changes: NodeChanges, stranded: Sequence[Stranded]) -> Iterator[MoveVolumesRequest]:
    """Yield moves to the least loaded nodes that fit.  Each counts on those before it."""
    txn = Transaction(view)
    targets = [node_id for node_id, facts in view.facts.items() if node_id not in changes and not facts.refusal]
    for source in sorted(node_id for node_id in changes if not view.node_is_gone(node_id)):
        volumes = [found.volume for found in stranded if found.node_id == source and found.services]
        for group in _mounted_together(list(filter(_can_move, volumes)), source):
            for target in sorted(targets, key=lambda node_id: (txn.load_of(node_id).tasks, node_id)):
                if _try_move(txn, group, VolumeMove(source_node_id=source, target_node_id=target)):
                    names = sorted(name_of(view.volumes[volume_id]) for volume_id in group)
                    yield MoveVolumesRequest(
                        volumes=names, source=view.name_of_node(source), target=view.name_of_node(target)
                    )
                    break


def move_delays(view: View, stranded: Sequence[Stranded]) -> Iterator[str]:
    """Yield a sentence for each one-shot that has to end before a stranded volume can move."""
    for volume, node_id, services in stranded:
        if not services or not _can_move(volume):
            continue
        for _, task in sorted(view.tasks_on_node(node_id).items()):
            if name_of(volume) in local_volumes(task, view.nodes[node_id]) and (run := awaited_run(view, task)):
                yield f"{name_of(volume)} moves when a one-shot that uses it has ended; {way_to_end(run)}."


def _can_move(volume: Volume) -> bool:
    return not (is_folder(volume) or has_options(volume) or is_moving(volume) or is_removed(volume))


def _mounted_together(volumes: Sequence[Volume], node_id: str) -> list[set[str]]:
    """Group the ids of volumes so that all of one slot are in one group."""
    groups: list[tuple[set[str], set[str]]] = []
    for volume in volumes:
        ids, slots = {volume.id}, {user for copy in volume.data if copy.node_id == node_id for user in copy.users}
        for other_ids, other_slots in [group for group in groups if group[1] & slots]:
            groups.remove((other_ids, other_slots))
            ids, slots = ids | other_ids, slots | other_slots
        groups.append((ids, slots))
    return [ids for ids, _ in groups]


def _try_move(txn: Transaction, volume_ids: set[str], move: VolumeMove) -> bool:
    """Make the move in the working copy, if it would be accepted."""
    target, volumes = move.target_node_id, [copy_of(txn.volumes[volume_id]) for volume_id in sorted(volume_ids)]
    if any(copy_on(volume, target) or target in closed_nodes(volume) for volume in volumes):
        return False
    for volume in volumes:
        volume.move.CopyFrom(move)
    if any(obstacles(txn, volumes)):
        return False
    for task in map(copy_of, writers(txn, volumes)):
        task.node_id = target
        txn.put(TASK.number, task)
    for volume in volumes:
        finish(volume)
        txn.put(VOLUME.number, volume)
    return True
