"""Starts a replica whose node is lost with empty volumes on another node, if its service asks for that.

Theory of operation
    The slot's next task waits for its data, like any other.  When its time has come, one plan gives up the slot's
    copies (`lost_copies`) and places the task.  That is tried on a scratch transaction first, so nothing is given up
    unless a node takes the task.

    The other replicas must be ready, since the new one gets its data from them.  That also makes it one at a time: the
    new replica holds up the next until it is ready.  Replicas that are due themselves would wait for each other for
    ever, so they are excused while a majority is ready.

    After a power loss the state still calls dead tasks ready, so the last step is a roll call.  No progress is stored:
    a new leader comes to the same decision.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain, count

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Node, Service, Task, TaskStatus, Volume
from swarm_api.spec._recreation import has_health_test
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted, quorum_of

from swarm_manager.core.data.claims import (
    Claim,
    claim_of,
    claims_on,
    has_claim,
)
from swarm_manager.core.data.copies import Copy, copy_on, holds_data, place_of, records_of
from swarm_manager.core.data.mounts import local_volumes
from swarm_manager.core.data.volume_work import why_held
from swarm_manager.core.data.volumes import needed_copies
from swarm_manager.core.orchestrate.slots.roll_call import ask
from swarm_manager.core.orchestrate.volumes.data_search import newcomers
from swarm_manager.core.orchestrate.volumes.lost_copies import missed_since_ns, without_copy
from swarm_manager.core.orchestrate.volumes.lost_data import lost_data
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, readable_ns, timestamp

#: Assigns the tasks that can be placed and returns them; sets the status of the others.
Place = Callable[[PlanningTransaction, Iterable[Task]], list[Task]]

_ROLL_CALL_VALID_NS = 30 * SECOND_NS
_HELD_BY_DATA = (TaskStatus.WAITING_FOR_NODE, TaskStatus.WAITING_FOR_DATA)


def recreate_lost_replicas(txn: PlanningTransaction, service: Service, place: Place) -> list[Task]:
    """Place at most one lost replica and return its task. The status of the others says what they wait for."""
    waiting = (task for task in _wanted(txn, service) if task.id in txn.unassigned)
    replicas = (_Replica(txn, service, task) for task in waiting if task.status.waiting_for in _HELD_BY_DATA)
    lost = [replica for replica in replicas if replica.is_lost()]
    assigned: list[Task] = []
    for replica in lost:
        due_ns = replica.due_ns()
        others_due = (other for other in lost if other.due_ns() <= max(due_ns, txn.now_ns))
        excused = {other.task.slot for other in others_due if other.task.id in txn.unassigned}
        obstacle = replica.obstacle(excused) or replica.why_no_node(place)
        if txn.now_ns < due_ns:
            txn.wake(service.id, due_ns)
            moment = timestamp(readable_ns(due_ns + txn.wall_ahead_ns)).ToDatetime()
            outlook = f"Is due to start empty on another node at {moment:%Y-%m-%d %H:%M} UTC"
            replica.report(f"{outlook}, but could not now." if obstacle else f"{outlook}.", obstacle)
        elif obstacle:
            replica.report("Cannot start empty on another node yet.", obstacle)
        elif unasked := ", ".join(sorted(map(txn.name_of_node, newcomers(txn)))):
            replica.report(f"Starts empty elsewhere, unless a node that has just joined ({unasked}) has its data.")
        elif not _answer_roll_call(txn, _ready(txn, service), due_ns):
            replica.report("Starts empty on another node when the other replicas have confirmed that they run.")
        else:
            assigned += replica.start_empty(txn, place)
    return assigned


class _Replica:
    """A task, with its slot's copies of the volumes that may start empty."""

    def __init__(self, txn: PlanningTransaction, service: Service, task: Task) -> None:
        self.task = task
        self._txn = txn
        self._service = service
        paths = {recreation.path for recreation in service.spec.recreations}
        sources = {mount.source for mount in service.spec.task.container.mounts if mount.target in paths}
        # A task of an earlier release may have another volume at such a path.
        self._mounts = [mount for mount in task.spec.container.mounts if mount.source in sources]

    def is_lost(self) -> bool:
        """Say whether it has data on a node that is down or removed."""
        return any(self._has_left(copy.node_id) for _, copy in self._copies)

    def due_ns(self) -> int:
        """Return when the longest wait of its volumes ends. A removed node is not waited for."""
        wait_ns = max(duration_ns(recreation.after) for recreation in self._service.spec.recreations)
        return max((missed_since_ns(node) + wait_ns for node in self._down_nodes()), default=0)

    def count_copies_before(self, moment_ns: int) -> int:
        """Count the copies on its task's node that existed at this time."""
        return sum(copy.node_id == self.task.node_id and ns(copy.created_at) <= moment_ns for _, copy in self._copies)

    def obstacle(self, excused_slots: set[int]) -> str:
        """Return a sentence on why its copies must not be given up now, or an empty text."""
        return next(chain(self._obstacles_of_copies(), self._obstacles_of_others(excused_slots)), "")

    def why_no_node(self, place: Place) -> str:
        """Return why it would still wait without its copies, or an empty text."""
        txn = self._txn
        trial = PlanningTransaction(txn, txn.now, map(str, count()), txn.zone_of, txn.wall_ahead_ns)
        return "" if self.start_empty(trial, place) else trial.tasks[self.task.id].status.err

    def start_empty(self, txn: PlanningTransaction, place: Place) -> list[Task]:
        """Give up its copies, and return its task if that has got a node."""
        for volume, copy in self._copies:
            changed = without_copy(txn.volumes[volume.id], copy.node_id)
            if copy.node_id in txn.nodes:
                changed.given_up_node_ids.append(copy.node_id)
                changed.outdated_node_ids.append(copy.node_id)
            txn.put(VOLUME.number, changed)
        return place(txn, [txn.tasks[self.task.id]])

    def report(self, outlook: str, obstacle: str = "") -> None:
        """Put these sentences before the reason that this plan's scheduler has given, which may be the obstacle.

        That reason advises restores and giving data up. A replica that needs neither says only where its data were.
        """
        status, has_sources = self.task.status, self._has_sources()
        cause = status.err
        if has_sources and not any(self._obstacles_of_copies()):
            cause = self._whereabouts()
        reason = " ".join(filter(None, dict.fromkeys((outlook, obstacle, cause))))
        # A wait for data fails a deploy at once, and tells the operator that data are lost.
        waiting_for = TaskStatus.WAITING_FOR_NODE if has_sources else status.waiting_for
        self._txn.set_waiting(self.task, waiting_for, reason)

    def _whereabouts(self) -> str:
        _, copy = self._copies[0]
        state = "is down" if copy.node_id in self._txn.nodes else "was removed"
        return f"Its data are on {place_of(self._txn, copy)}, which {state}."

    def _has_sources(self) -> bool:
        """Say whether enough other replicas still have their data, ready or not."""
        intact = {task.slot for task in _wanted(self._txn, self._service) if not lost_data(self._txn, task)}
        replicas = self._service.spec.replicated.replicas
        return bool(intact) and len(intact) >= min(replicas - 1, quorum_of(replicas))

    @cached_property
    def _copies(self) -> list[tuple[Volume, Copy]]:
        needed = (found for mount in self._mounts for found in needed_copies(self._txn, self.task, mount))
        copies = {(name, copy.node_id): copy for name, copy in needed if holds_data(copy)}
        return [(volume, copy) for (name, _), copy in copies.items() if (volume := self._txn.named(VOLUME, name))]

    def _has_left(self, node_id: str) -> bool:
        """Say whether the node is gone, or a leader that died has given up only some of the copies there."""
        volumes = (self._txn.named(VOLUME, name) for name in local_volumes(self.task, Node()))
        elsewhere = (volume for volume in volumes if volume and copy_on(volume, node_id) is None)
        claim = claim_of(self.task)
        displaced = (volume for volume in elsewhere if any(has_claim(old, claim) for old in volume.displaced))
        return self._txn.node_is_gone(node_id) or any(node_id in volume.given_up_node_ids for volume in displaced)

    def _down_nodes(self) -> list[Node]:
        nodes = (self._txn.nodes.get(copy.node_id) for _, copy in self._copies)
        return [node for node in nodes if node and self._txn.node_is_gone(node.id)]

    def _obstacles_of_copies(self) -> Iterator[str]:
        view = self._txn
        for volume, copy in self._copies:
            if not self._has_left(copy.node_id):
                yield f"Its volume {name_of(volume)} is on {place_of(view, copy)}, which is up."
            if any(_writes(view, claim, volume) for claim in claims_on(copy) if claim != claim_of(self.task)):
                yield f"Another replica or service also writes its copy of {name_of(volume)}."
            if work := why_held(view, volume, [copy.node_id]):
                yield work

    def _obstacles_of_others(self, excused_slots: set[int]) -> Iterator[str]:
        txn, service = self._txn, self._service
        ready = _ready(txn, service)
        ready_slots = {task.slot for task in ready}
        if unready := {task.slot for task in _wanted(txn, service)} - ready_slots - excused_slots:
            yield f"Replica {min(unready)} is not ready."
        replicas = service.spec.replicated.replicas
        needed = replicas - len(excused_slots)
        if len(excused_slots) > 1:
            needed = max(needed, quorum_of(replicas))
        if len(ready_slots) < needed:
            yield f"Too few replicas are ready: {len(ready_slots)} of {replicas}."
        # A replica that began after the loss may be healthy and empty.
        lost_ns = min([ns(self.task.meta.created_at), *(ns(node.status.since) for node in self._down_nodes())])
        if not any(_Replica(txn, service, task).count_copies_before(lost_ns) >= len(self._copies) for task in ready):
            yield "It may have the last copy: no ready replica has data from before the loss."


def _wanted(view: View, service: Service) -> list[Task]:
    return sorted(filter(is_wanted, view.tasks_of_service(service.id).values()), key=lambda task: (task.slot, task.id))


def _ready(view: View, service: Service) -> list[Task]:
    checked = (task for task in _wanted(view, service) if has_health_test(task.spec))
    return [task for task in checked if view.is_ready(task)]


def _writes(view: View, claim: Claim, volume: Volume) -> bool:
    """Say whether a claim on a copy is of a lasting service that still writes the volume."""
    service = view.named(SERVICE, claim.service)
    if service is None or is_job(service.spec):
        return False
    writable = (mount for mount in service.spec.task.container.mounts if not mount.read_only)
    return any(volume.id == record.id for mount in writable for record in records_of(view, mount))


def _answer_roll_call(txn: PlanningTransaction, tasks: Sequence[Task], due_ns: int) -> bool:
    """Say whether all of these tasks have just confirmed that they run. Ask those that were not asked lately."""
    valid_from_ns = max(due_ns, txn.now_ns - _ROLL_CALL_VALID_NS)
    for task in tasks:
        asked = task if task.roll_call_ns >= valid_from_ns else ask(txn, task, txn.now_ns)
        txn.wake(task.service_id, asked.roll_call_ns + _ROLL_CALL_VALID_NS + 1)
    return all(task.status.roll_call_ns >= valid_from_ns for task in tasks)
