"""Notes in a copy that a slot has passed its health check with it, so that it is not new after `stop` or `down`.

While a slot has tasks, each passes that on to the next (`slots/early_checks.py`), also for data without a record.
"""

from collections.abc import Iterable, Iterator

from swarm_api.kinds import TASK
from swarm_api.objects_pb2 import Task
from swarm_api.spec.host_paths import canonical
from swarm_api.states import is_wanted

from swarm_manager.core.data.claims import claim_of
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.orchestrate.slot_data.written_copies import WrittenCopy, replace_copy, written_copies
from swarm_manager.core.state.objects import copy_of, is_healthy
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

_MAX_SLOTS = 32  # of one copy. Further ones wait for Docker's first check


def record_proven_copies(txn: PlanningTransaction, service_id: str) -> None:
    """Note which copies the service's healthy tasks work with."""
    for task in txn.tasks_of_service(service_id).values() if txn.volumes else ():
        for _, volume, copy in _unrecorded(txn, task):
            proven = copy_of(copy)
            proven.proven_ids[str(claim_of(task))] = copy.id
            replace_copy(txn, volume, copy, proven)


def has_unrecorded_proof(view: View, task: Task) -> bool:
    """Say whether a copy has yet to learn that the task is healthy."""
    return any(_unrecorded(view, task))


def give_proven_mounts(txn: PlanningTransaction, assigned: Iterable[Task]) -> None:
    """Tell the tasks that have just got their nodes which of their data need no setting up."""
    for task in (txn.tasks[task.id] for task in assigned if task.spec.container.mounts):
        proven = {canonical(mount.target) for mount, _, copy in _whole_copies(txn, task) if _is_proven(copy, task)}
        if added := proven.difference(task.proven_mounts):
            changed = txn.copy_task(task)
            changed.proven_mounts.extend(sorted(added))
            txn.put(TASK.number, changed)


def _unrecorded(view: View, task: Task) -> Iterator[WrittenCopy]:
    container = task.status.container
    has_check = container.HasField("sockets") and not container.sockets.decide
    if has_check and is_wanted(task) and is_healthy(task):
        for written in _whole_copies(view, task):
            if not _is_proven(written.copy, task) and len(written.copy.proven_ids) < _MAX_SLOTS:
                yield written


def _whole_copies(view: View, task: Task) -> Iterator[WrittenCopy]:
    """Leave out the mounts of subfolders, since the next release may name an empty one."""
    return (written for written in written_copies(view, task, task.node_id) if not written.mount.volume_subpath)


def _is_proven(copy: Copy, task: Task) -> bool:
    return copy.proven_ids.get(str(claim_of(task))) == copy.id
