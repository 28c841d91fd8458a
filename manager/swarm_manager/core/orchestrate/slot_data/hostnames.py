"""A slot with local data keeps its host name, because programs such as RabbitMQ file their data under it.

Theory of operation
    The name belongs to the data. Each copy of a volume or folder records what the slots that write it are called, so
    the name goes wherever the copy goes, and a backup of its files has it too.

    A task gets its name when it is placed: that of its copies, else that of its slot's last task, else one that follows
    from its service and slot. A task that got none is called after its container, as Docker does: it is older than 0.5,
    or the data are in a `VOLUME` of its image. The record then follows the task.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from itertools import count

from swarm_api.kinds import SERVICE, TASK, VOLUME
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Task, Volume
from swarm_api.spec._mount_kinds import LOCAL_DATA, writable
from swarm_api.spec.host_paths import canonical, folder_of, is_below
from swarm_api.spec.networks import shared_service
from swarm_api.spec.written_data import written_data
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED

from swarm_manager.core.data.claims import Claim, claim_of, has_claim, parse_claim
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.orchestrate.slot_data.written_copies import replace_copy, written_copies
from swarm_manager.core.orchestrate.slots.reconciler import SlotKey, created_ns, slot_key
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of, has_started, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

MAX_HOSTNAMES = 16  # of one copy, as each of its backups repeats them. Further slots have the names that follow
_LENGTH = 12  # as those that Docker gives
_SHORT_ID = re.compile("[0-9a-f]{12}")
_ENGINE_SOCKETS = ("/run/docker.sock", "/var/run/docker.sock")

_volumes_by_hostname = Lookup(VOLUME, lambda volume: [name for copy in volume.data for name in copy.hostnames.values()])


def give_hostnames(txn: PlanningTransaction, assigned: Iterable[Task]) -> None:
    """Name those of the tasks that have just got their nodes and keep their names."""
    latest: dict[str, dict[SlotKey, Task]] = {}
    for task in filter(_keeps_hostname, assigned):
        if task.service_id not in latest:
            latest[task.service_id] = _latest_named(txn, task.service_id)
        named = txn.copy_task(txn.tasks[task.id])
        copies = [copy for _, copy in _copies_of(txn, task, task.node_id)]
        named.hostname = _choose(txn, txn.base, task, copies, latest[task.service_id].get(slot_key(task)))
        txn.put(TASK.number, named)
        _record(txn, named)


def record_hostnames(txn: PlanningTransaction, service_id: str) -> None:
    """Note in the copies of a service what its slots are called."""
    for task in _latest_named(txn, service_id).values() if txn.volumes else ():
        _record(txn, task)


def has_unrecorded_hostname(view: View, task: Task) -> bool:
    """Say whether a copy has yet to learn what the task is called."""
    if not (_keeps_hostname(task) and _hostname_of(task)):
        return False
    return any(_noting(copy, task) != copy for _, copy in _copies_of(view, task, task.node_id))


def next_hostname(view: View, task: Task, source_node_id: str, restored: Sequence[Copy]) -> str:
    """Return the name of the slot's next task, once it has that node's data and these; empty: Docker chooses."""
    if not _keeps_hostname(task):
        return ""
    copies = [copy for node_id in (task.node_id, source_node_id) for _, copy in _copies_of(view, task, node_id)]
    last = _latest_named(view, task.service_id).get(slot_key(task))
    return _choose(view, view, task, [*restored, *copies], last)


def _keeps_hostname(task: Task) -> bool:
    spec = task.spec
    if not writable(spec.container.mounts, *LOCAL_DATA) or task.of_job or spec.one_off or is_standalone(task):
        return False
    is_on_host = spec.container.uts_mode or any(attachment.target == "host" for attachment in spec.networks)
    return not (spec.container.hostname or is_on_host or shared_service(spec) or _reaches_engine(spec))


def _reaches_engine(spec: TaskSpec) -> bool:
    """Say whether the program may look up its own container, for which it takes its host name as the id."""
    paths = [canonical(folder_of(mount)) for mount in spec.container.mounts if folder_of(mount)]
    has_socket = any(is_below(socket, path) for path in paths for socket in _ENGINE_SOCKETS)
    has_other_socket = any(path.endswith("/docker.sock") for path in paths)
    return has_socket or has_other_socket or any(entry.startswith("DOCKER_HOST=") for entry in spec.container.env)


def _has_run(task: Task) -> bool:
    has_ended_itself = task.status.state in (TASK_STATE_COMPLETE, TASK_STATE_FAILED)
    return has_started(task) or has_ended_itself or task.status.HasField("running_since")


def _hostname_of(task: Task) -> str:
    """Return the name that the task was given, or else that under which its container has run."""
    short_id = _SHORT_ID.match(task.status.container.container_id) if _has_run(task) else None
    return task.hostname or (short_id[0] if short_id else "")


def _latest_named(view: View, service_id: str) -> dict[SlotKey, Task]:
    """Return for each slot the task whose name its data have seen last."""
    tasks = view.tasks_of_service(service_id).values()
    named = (task for task in tasks if _keeps_hostname(task) and _hostname_of(task))
    in_order = sorted(named, key=lambda task: (_has_run(task), created_ns(task), task.id))
    return {slot_key(task): task for task in in_order}


def _copies_of(view: View, task: Task, node_id: str) -> Iterator[tuple[Volume, Copy]]:
    return ((written.volume, written.copy) for written in written_copies(view, task, node_id))


def _choose(view: View, committed: View, task: Task, copies: Sequence[Copy], last: Task | None) -> str:
    """Choose the task's name. Restored files decide; where other copies disagree, the slot stays as it was."""
    claim = claim_of(task)
    last_name = _hostname_of(last) if last is not None else ""

    def is_free(name: str) -> bool:
        others = (copy for volume in _volumes_by_hostname.find(committed, name) for copy in volume.data)
        holders = {
            parse_claim(key) for copy in (*copies, *others) for key, held in copy.hostnames.items() if held == name
        }
        return not any(_writes_still(view, holder) for holder in holders if holder.service != claim.service)

    def name_in(copy: Copy) -> str:
        """A service that has taken the place of another one, as after a rename, takes its slots' names."""
        of_slot = (name for key, name in sorted(copy.hostnames.items()) if parse_claim(key).slot == claim.slot)
        return copy.hostnames.get(str(claim)) or next(filter(is_free, of_slot), "")

    found = [(copy.has_restored_hostnames, name) for copy in copies if (name := name_in(copy))]
    if found:
        return max(found, key=lambda pair: (pair[0], pair[1] == last_name))[1]
    return last_name or next(filter(is_free, _fresh_names(view, task)))


def _writes_still(view: View, holder: Claim) -> bool:
    """Say whether another service keeps its name: it exists, and has not handed all its data to others."""
    service = view.named(SERVICE, holder.service)
    if service is None or service.pending_delete or service.retiring.pruned:
        return False
    return bool(written_data(service.spec.task)) or bool(kept_for(view, service))


def _fresh_names(view: View, task: Task) -> Iterator[str]:
    """Yield names that are the same in every cluster, so that an archive of the data fits wherever it is restored."""
    slot = task.slot or machine_hostname(view.nodes[task.node_id])
    for attempt in count():
        yield sha256(f"{task.service_annotations.name}/{slot}/{attempt}".encode()).hexdigest()[:_LENGTH]


def _record(txn: PlanningTransaction, task: Task) -> None:
    for volume, copy in _copies_of(txn, task, task.node_id):
        if (changed := _noting(copy, task)) != copy:
            replace_copy(txn, volume, copy, changed)


def _noting(copy: Copy, task: Task) -> Copy:
    """Return the copy with the task's name. Only a task in service changes a name: others may have had other files."""
    claim = claim_of(task)
    if not any(has_claim(copy, own) for own in (claim, Claim(claim.service), Claim(claim.service, task.slot))):
        return copy
    is_in_service = is_wanted(task) and is_live(task) and has_started(task)
    if str(claim) in copy.hostnames:
        may_note = is_in_service
    else:
        may_note = len(copy.hostnames) < MAX_HOSTNAMES and (is_wanted(task) or not copy.has_restored_hostnames)
    changed = copy_of(copy)
    if may_note:
        changed.hostnames[str(claim)] = _hostname_of(task)
    changed.has_restored_hostnames &= not is_in_service
    return changed
