"""Judges what a node has found under the name of a volume or folder.

Theory of operation
    PLANNED -> PRESENT <-> MISSING, or PLANNED <-> OCCUPIED.  A scratch folder that is gone is PLANNED again.

    A node starts no task before `Task.data` has the ids of what it found (the worker's `core/expected_data.py`).  They
    get there only from a copy that is PRESENT.  Any other task is replaced without having failed, and its replacement
    waits without a node (`lost_data`), so that it is in the way of no remedy.

    A copy follows its id to another node if that may be the same machine: the old node is not connected, and the new
    one joined after it fell silent or has its address.  Only the node that has a copy is ever sent its id.
"""

from collections.abc import Iterator

from swarm_api.kinds import VOLUME, is_removed, name_of
from swarm_api.objects_pb2 import OBJECT_KIND_TASK, OBJECT_KIND_VOLUME, Node, Task, Volume
from swarm_api.spec.written_data import NO_IDENTITY
from swarm_api.states import is_folder, is_moving, is_wanted
from swarm_api.types_pb2 import NODE_STATE_READY, TASK_STATE_COMPLETE, TASK_STATE_STARTING, FoundData

from swarm_manager.core.data.claims import (
    claim_of,
    claims_on,
    has_claim,
    services_of,
    set_claims,
)
from swarm_manager.core.data.copies import Copy, copy_on, expectation, forget_given_up, holds_data
from swarm_manager.core.data.replaced_folders import may_begin_again, note_successor
from swarm_manager.core.orchestrate.specs.given_files import is_irreplaceable
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_MAX_ID_LENGTH = 100  # whatever a node claims


def judge_reports(txn: PlanningTransaction, service_id: str) -> None:
    """Record what the nodes of the service's tasks found, and let those start that found the right data."""
    for task in list(filter(awaits_judgement, txn.tasks_of_service(service_id).values())):
        reported, judged = {found.name: found for found in task.status.data}, txn.copy_task(task)
        for expected in judged.data:
            known, found = txn.named(VOLUME, expected.name), reported.get(expected.name)
            if known is None or task.node_id not in txn.nodes:
                continue
            volume = copy_of(known)
            if (copy := copy_on(volume, task.node_id)) is None:
                continue
            if expected == expectation(expected.name, copy):  # else the report may be older than the record
                if found is not None:
                    note_found(txn, volume, task.node_id, found)
                elif expected.is_new and has_started(task):  # against the rule, but it may have written
                    _set_present(txn, copy, "")
                txn.put(OBJECT_KIND_VOLUME, volume)
            is_right = found.id == copy.id != "" if found else has_started(task)
            is_own = is_folder(volume) or has_claim(copy, claim_of(task))
            is_of_other_slot = found and expected.is_new and not is_own
            if is_right and not is_of_other_slot and copy.state == Copy.STATE_PRESENT:
                expected.CopyFrom(expectation(expected.name, copy))
        txn.put(OBJECT_KIND_TASK, judged)


def awaits_judgement(task: Task) -> bool:
    """Say whether the task's status has news about its data."""
    if not task.data:
        return False
    return lacks_data(task) or (has_started(task) and any(data.is_new for data in task.data))


def lacks_data(task: Task) -> bool:
    """Say whether its node holds the task back because of what it found."""
    if not (task.status.data and is_live(task) and is_wanted(task)):
        return False
    recorded = {(data.name, data.id) for data in task.data if data.id and not data.is_new}
    return any((found.name, found.id) not in recorded for found in task.status.data)


def has_started(task: Task) -> bool:
    """Say whether the task's container may have run."""
    return TASK_STATE_STARTING <= task.status.state <= TASK_STATE_COMPLETE or task.status.HasField("running_since")


def note_found(view: View, volume: Volume, node_id: str, found: FoundData) -> None:
    """Change the volume's record by what a node has under its name."""
    if len(found.id) > _MAX_ID_LENGTH:
        found = FoundData()
    copy = copy_on(volume, node_id)
    if copy is not None and is_folder(volume):
        _note_folder(view, volume, copy, found)
    if copy is not None and holds_data(copy):
        if _is_same(volume, copy, found):
            _set_present(view, copy, found.id)
        else:
            copy.state = Copy.STATE_MISSING
    elif (former := _brought_along(view, volume, view.nodes[node_id], found)) is not None:
        copy = copy or volume.data.add(node_id=node_id, created_at=former.created_at)
        owners = services_of(former)  # their other slots were sent here for a new copy
        set_claims(copy, [*claims_on(former), *(claim for claim in claims_on(copy) if claim.service not in owners)])
        volume.data.remove(former)
        _set_present(view, copy, found.id)
    elif copy is not None and found.id:
        if found.id.startswith(copy.id) or found.id == NO_IDENTITY or found.is_empty:
            _set_present(view, copy, found.id)
        else:
            copy.state = Copy.STATE_OCCUPIED
    elif copy is not None and copy.state == Copy.STATE_OCCUPIED:
        copy.state = Copy.STATE_PLANNED
    if copy is not None and copy.state == Copy.STATE_PRESENT:
        copy.path_kind = found.path_kind or copy.path_kind
        forget_given_up(volume, node_id)


def _note_folder(view: View, folder: Volume, copy: Copy, found: FoundData) -> None:
    if may_begin_again(view, folder, copy, found) and not _has_irreplaceable_user(view, folder, copy):
        copy.state, copy.id = Copy.STATE_PLANNED, ""
    if _is_same(folder, copy, found):
        note_successor(copy, found)


def _has_irreplaceable_user(view: View, folder: Volume, copy: Copy) -> bool:
    """Say whether a container needs the copy that cannot be replaced. Only a new one makes its folder."""
    tasks = filter(is_live, view.tasks_on_node(copy.node_id).values())
    return any(is_irreplaceable(view, task) for task in tasks for data in task.data if data.name == name_of(folder))


def _set_present(view: View, copy: Copy, identity: str) -> None:
    copy.state, copy.id, copy.node_name = Copy.STATE_PRESENT, identity, view.name_of_node(copy.node_id)


def _is_same(volume: Volume, copy: Copy, found: FoundData) -> bool:
    if not found.id:
        return False
    if copy.id in ("", NO_IDENTITY):
        return copy.state != Copy.STATE_MISSING or not found.is_empty
    # Users restore a folder by making another one. An empty one may be where a disk should be mounted.
    return found.id == copy.id or (is_folder(volume) and not found.is_empty)


def _brought_along(view: View, volume: Volume, node: Node, found: FoundData) -> Copy | None:
    """Return the copy that the node's machine had as an earlier node."""
    for copy, since_ns, address in strays(view, volume):
        is_namesake = bool(found.id) and not found.is_empty and copy.node_name in ("", node.description.hostname)
        is_same = copy.id == found.id if copy.id else is_namesake
        if is_same and (ns(node.meta.created_at) >= since_ns or node.status.address == address):
            return copy
    return None


def strays(view: View, volume: Volume) -> Iterator[tuple[Copy, int, str | None]]:
    """Yield the copies whose machines may return as new nodes, with the earliest time of that and the old address."""
    if is_moving(volume) or is_removed(volume):
        return
    for copy in volume.data:
        # An anonymous volume is written before it gets an id. Until then its unique name stands in, with the hostname
        # unless the node was removed even before the volume was recorded.
        is_known_by_name = volume.HasField("anonymous") and not copy.id
        if holds_data(copy) and (copy.id not in ("", NO_IDENTITY) or is_known_by_name):
            if (node := view.nodes.get(copy.node_id)) is None:
                yield copy, ns(copy.created_at), None
            elif node.status.state != NODE_STATE_READY:
                yield copy, ns(node.status.since), node.status.address or None
