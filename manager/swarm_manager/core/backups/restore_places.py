"""Which lost data have to be restored together, and the node that gets them."""

from collections.abc import Iterator, Sequence

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec.modes import is_on_every_node
from swarm_api.states import is_folder
from swarm_api.types_pb2 import NODE_STATE_READY, Remedy

from swarm_manager.core.backups.loaders import loads_live
from swarm_manager.core.backups.policies import Covered, is_restoring
from swarm_manager.core.data.claims import (
    maker_of,
    services_of,
)
from swarm_manager.core.data.copies import Copy, place_of
from swarm_manager.core.orchestrate.volumes.lost_copies import is_out_of_reach
from swarm_manager.core.orchestrate.volumes.restore_conflicts import Cause, conflict_on
from swarm_manager.core.orchestrate.volumes.volume_moves import next_tasks, why_unfit
from swarm_manager.core.state.node_names import former_name
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


class RestoreError(Exception):
    """A backup cannot be restored; the text says why. Advice that names a command or a flag goes into `remedy`."""

    def __init__(self, cause: str, remedy: Remedy | None = None) -> None:
        super().__init__(f"{cause}; {remedy.cli}." if remedy else cause)
        self.cause = cause
        self.remedy = remedy


def is_up(view: View, node_id: str) -> bool:
    """Say whether the node is connected."""
    return node_id in view.nodes and view.nodes[node_id].status.state == NODE_STATE_READY


def is_away(view: View, copy: Copy) -> bool:
    """Say whether the copy is out of reach, or will be unless its node connects again."""
    return is_out_of_reach(view, copy) or not is_up(view, copy.node_id)


def names_of_place(view: View, copy: Copy) -> set[str]:
    """Return the name of the copy's node, and the one that it has passed to a new machine."""
    return {place_of(view, copy), former_name(view, copy.node_id)} - {""}


def mounted_together(copies: Sequence[Covered]) -> list[list[Covered]]:
    """Group the copies of each node that a service mounts together, also by way of other services."""
    keys = [[(covered.copy.node_id, service) for service in services_of(covered.copy)] for covered in copies]
    mounted: dict[tuple[str, str], list[int]] = {}
    for index, own in enumerate(keys):
        for key in own:
            mounted.setdefault(key, []).append(index)
    groups, seen = [], set()
    for first in range(len(copies)):
        group, waiting = [], [first]
        while waiting:
            if (index := waiting.pop()) not in seen:
                seen.add(index)
                group.append(copies[index])
                waiting += (other for key in keys[index] for other in mounted.pop(key, ()))
        if group:
            groups.append(group)
    return groups


def destinations(view: View) -> set[tuple[str, str]]:
    """Return the name and the node of all data that restores are writing."""
    restores = (series.restore for series in view.backup_series.values() if is_restoring(series))
    return {(restore.volume, restore.node_id) for restore in restores}


def choose_node(
    view: View, group: Sequence[Covered], taken: set[tuple[str, str]], wanted: str = "", announced: str = ""
) -> str:
    """Return the node for copies of one node, given the `destinations` of other restores, or raise RestoreError.

    `announced` names the node that the user has confirmed. It comes first, although the loads may have changed since.
    """
    old = group[0].copy
    if is_up(view, old.node_id) and not wanted:
        wanted = old.node_id
    if wanted:
        if why := next(_conflicts(view, group, taken, wanted), ""):
            raise RestoreError(f"Node {view.name_of_node(wanted)} {why}; choose another node.")
        return wanted
    tried = {covered.series.restore.node_id for covered in group if covered.series and left_files(covered)}

    def rank(node_id: str) -> tuple[bool, bool, bool, int, str]:
        has_old_files = any(node_id in covered.volume.given_up_node_ids for covered in group)
        load = view.load_of(node_id).tasks + sum(node_id == other for _, other in taken)
        return (
            has_old_files,
            node_id not in tried,
            view.name_of_node(node_id) not in names_of_place(view, old),
            load,
            node_id,
        )

    reasons = []
    ranked = sorted((node_id for node_id in view.nodes if not view.facts[node_id].refusal), key=rank)
    for node_id in sorted(ranked, key=lambda node_id: view.name_of_node(node_id) != announced):
        why = next(_conflicts(view, group, taken, node_id), "") or next(misfits(view, group, node_id), "")
        if not why:
            return node_id
        reasons.append(f"{view.name_of_node(node_id)} {why}")
    why = "; ".join(reasons[:3]) or "none takes tasks"
    raise RestoreError(f"No node can take {name_of(group[0].volume)} ({why}); add one, or name one.")


def old_copy_warnings(view: View, restore: BackupRestore) -> Iterator[str]:
    """Tell of the copy that the restore leaves behind, and of one that was left on its node earlier."""
    if restore.source_node_id not in ("", restore.node_id):
        yield f"If {restore.source_node_name} returns later, the old copy of {restore.volume} stays there, unused."
    volume = view.named(VOLUME, restore.volume)
    if volume is not None and restore.node_id in volume.given_up_node_ids:
        node = view.name_of_node(restore.node_id)
        outcome = "overwrites it" if restore.replace else "fails unless you choose to overwrite it"
        yield f"Node {node} may still have an old copy of {restore.volume}. The restore then {outcome}."


def left_files(covered: Covered) -> bool:
    """Say whether the latest restore of this lost copy wrote its files, and then failed because of other data."""
    if covered.series is None:
        return False
    restore = covered.series.restore
    is_same = restore.was_lost and restore.source_node_id == covered.copy.node_id
    return is_same and restore.phase == restore.PHASE_FAILED and restore.is_written and not loads_live(restore)


def misfits(view: View, group: Sequence[Covered], node_id: str) -> Iterator[str]:
    """Yield the rest of a sentence about the node for each service of the data that could not use them there."""
    for covered in (covered for covered in group if covered.copy.node_id != node_id):
        is_successor = view.name_of_node(node_id) in names_of_place(view, covered.copy)
        for task in _tasks(view, covered):
            service, bare = view.services[task.service_id], copy_of(task)
            del bare.spec.container.mounts[:]
            is_named_by_node = any(".Node." in mount.source for mount in task.spec.container.mounts)
            is_maker = maker_of(covered.copy) == name_of(service)
            if is_maker and not is_successor and (is_named_by_node or is_on_every_node(service.spec)):
                yield f"is not named {place_of(view, covered.copy)}, and {name_of(service)} has data for each node"
            elif not is_on_every_node(service.spec) and (why := why_unfit(view, bare, view.nodes[node_id])):
                yield f"{why}, so {name_of(service)} cannot run there"


def _conflicts(view: View, group: Sequence[Covered], taken: set[tuple[str, str]], node_id: str) -> Iterator[str]:
    absent = {other for other in view.nodes if not is_up(view, other)}
    for covered in group:
        volume, name = covered.volume, name_of(covered.volume)
        if (name, node_id) in taken:
            yield f"gets {name} from another restore"
        if node_id == covered.copy.node_id:
            continue
        conflict = conflict_on(view, volume, node_id, _tasks(view, covered), absent)
        if conflict and conflict.cause is Cause.SPLITS:
            yield f"lacks the data that are mounted with {name}, which are on {conflict.other_node}"
        elif conflict:
            yield f"has other data of {name}"


def _tasks(view: View, covered: Covered) -> list[Task]:
    if not is_folder(covered.volume):
        node = view.nodes.get(covered.copy.node_id, Node(id=covered.copy.node_id))
        return [task for _, task in next_tasks(view, [covered.volume], node)]
    return [
        Task(service_id=service.id, service_annotations=service.spec.annotations, spec=service.spec.task, slot=1)
        for service in filter(None, (view.named(SERVICE, name) for name in services_of(covered.copy)))
    ]
