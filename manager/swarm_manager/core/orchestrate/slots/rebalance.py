"""Rebalancing: moves running tasks to nodes that have fewer, after a node joined or returned, or when a user asks.

Theory of operation
    A move is a replacement that starts first, on a node chosen in advance (`Task.moved`): the old task stops when the
    new one runs.  After that it is like any other replacement; if it fails, the old task keeps running.

    Automatic rebalancing (services with `spec.rebalance`) moves tasks to nodes that became ready recently, but only
    after `_STABLE_AFTER_NS`, so that a flapping node gets none.  After a failed move the node gets no other one for
    `_BACKOFF_NS`.
    Requested rebalancing (`Service.rebalance_asked_at`) moves tasks to any node until no move is worthwhile; then the
    field is cleared.

    Only a few tasks of a service move at once (the update parallelism, or one), and only while the service is stable:
    all its tasks run and none is being updated.  `schedule.balance` computes the moves from the tasks alone, so a new
    leader continues them, and nothing is moved back.

    A move takes the task's sidecars down, so the old task stays until their budgets allow that.  A request that ignores
    budgets waits neither for this nor for tasks that are not ready.
"""

from collections.abc import Iterable

from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, OBJECT_KIND_TASK, Node, Service, Task, UpdateStatus
from swarm_api.spec.networks import shared_service
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    UpdateConfig,
)

from swarm_manager.core.data.pinning import pins_from_start
from swarm_manager.core.data.sharing import has_one_copy
from swarm_manager.core.orchestrate.slots.budget import blocked, has_budget, unavailable
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns
from swarm_manager.core.orchestrate.slots.scale import replicas_of
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.schedule.balance import MAX_STARTING, Balance, Move, is_spread
from swarm_manager.core.state.objects import copy_of, is_assigned, is_proven, names_an_address
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

#: Automatic moves go to nodes that have been ready for at least this long, ...
_STABLE_AFTER_NS = 30 * SECOND_NS
#: ... and at most this long.
_RECENT_NS = 3600 * SECOND_NS
#: How long a node gets no further task after a move to it failed.
_BACKOFF_NS = 600 * SECOND_NS
#: When a request that could not be completed expires.
_REQUEST_TIMEOUT_NS = 3600 * SECOND_NS
_POLL_INTERVAL_NS = 5 * SECOND_NS
#: How many more tasks in total the source must have: for automatic moves, and for requested ones.
_MIN_GAIN_AUTOMATIC = 3
_MIN_GAIN_REQUESTED = 2
_UPDATING = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED})


def rebalance(txn: PlanningTransaction, service_ids: Iterable[str]) -> None:
    """Continue the moves of these services, and start new ones."""
    balance: Balance | None = None
    for service_id in sorted(service_ids):
        service = txn.services.get(service_id)
        if service is None or not wants_moves(txn, service):
            continue
        rebalancing = _Rebalancing(txn, service)
        if rebalancing.must_wait():
            continue
        balance = balance or Balance(txn)
        rebalancing.advance(balance)


def wants_moves(view: View, service: Service) -> bool:
    """Whether the service's tasks may have to move: a user asked for it, or the service allows it."""
    if service.pending_delete or not service.spec.HasField("replicated"):
        return False
    return service.HasField("rebalance_asked_at") or (service.spec.rebalance and not why_not(view, service))


def why_not(view: View, service: Service) -> str:
    """Why the tasks of a service cannot be moved, as a sentence; empty if they can."""
    spec = service.spec
    if not spec.HasField("replicated"):
        return "only replicated services can be moved."
    if is_standalone(service):
        return "a standalone container would lose its files."
    if runs_once(view, service):
        return "it is a one-shot, which would run twice."
    if partner := shared_service(spec.task):
        return f"its tasks are where those of service {partner} are."
    if shared := next((one for one in spec.task.container.mounts if has_one_copy(view, service, one)), None):
        return f"its replicas share the files at {shared.target}, which they can do only on one node."
    if not is_spread(view, service):
        return "its strategy is not spread."
    starts_first = spec.update.order == UpdateConfig.ORDER_START_FIRST and not names_an_address(spec.task)
    if spec.replicated.replicas <= 1 and not starts_first:
        return "its only task cannot run twice; with --update-order start-first it could be moved."
    return ""


def planned_moves(view: View, service: Service, balance: Balance) -> list[Move]:
    """All moves that a request for the service would make now."""
    if why_not(view, service):
        return []
    tasks = view.tasks_of_service(service.id).values()
    return list(balance.moves(service, _movable(tasks), _MIN_GAIN_REQUESTED, lambda _: True))


def held_moves(view: View, service: Service) -> list[Move]:
    """Return the moves whose new task is ready, and whose old task a budget cannot spare."""
    tasks = view.tasks_of_service(service.id)
    arrived = (task for task in tasks.values() if task.moved and task.replaces in tasks and view.is_ready(task))
    moves = (Move(tasks[task.replaces], task.node_id) for task in arrived)
    return [move for move in moves if is_wanted(move.task) and blocked(view, [move.task])]


def rebalance_waits_for(view: View, service: Service) -> str:
    """Return the budget or the task that holds up the service's moves, or an empty text."""
    if service.rebalance_ignores_budget:
        return ""
    is_bound = has_budget(view, service)
    why = ""
    if is_bound and (held := held_moves(view, service)):
        why = str(blocked(view, [held[0].task]))
    elif service.HasField("rebalance_asked_at"):
        why = next((slot.clause for slot in unavailable(view, service).values()), "")
    if not (why and is_bound):
        return why
    name = service.spec.annotations.name
    return f"{why}; wait, or go ahead with 'swarm-cli service rebalance --ignore-budget {name}'"


def _movable(tasks: Iterable[Task]) -> list[Task]:
    wanted = [task for task in tasks if task.desired_state <= TASK_STATE_RUNNING]
    replaced = {task.replaces for task in wanted if task.replaces}
    return [
        t
        for t in wanted
        if t.status.state == TASK_STATE_RUNNING
        and t.desired_state == TASK_STATE_RUNNING
        and t.id not in replaced
        and not pins_from_start(t.spec)
    ]


class _Rebalancing:
    """The moves of one service."""

    def __init__(self, txn: PlanningTransaction, service: Service) -> None:
        self._txn = txn
        self._service = service
        self._reconciler = ServiceReconciler(txn, service)
        self._is_requested = service.HasField("rebalance_asked_at")
        self._is_delayed = False  # a node would get a task later

    def must_wait(self) -> bool:
        """Whether no move may start now. Cancels moves to nodes that take no tasks, and requests that cannot be met."""
        for slot in self._moving():  # a task that is not assigned yet would wait for its node
            newest = slot.wanted()[-1]
            target = self._txn.facts.get(newest.node_id)
            if not is_assigned(newest) and (target is None or target.refusal):
                self._reconciler.set_desired(slot, newest, TASK_STATE_SHUTDOWN)
        if self._is_requested:
            expires_ns = ns(self._service.rebalance_asked_at) + _REQUEST_TIMEOUT_NS
            if why_not(self._txn, self._service) or not self._reconciler.must_wait(expires_ns):
                self._clear_request()
                return True
        return len(self._moving()) >= self._parallelism() or not self._is_stable() or not self._has_new_nodes()

    def advance(self, balance: Balance) -> None:
        """Start as many moves as may run at once. Clear the request when none is left."""
        free = self._parallelism() - len(self._moving())
        tasks = _movable(task for slot in self._reconciler.slots.values() for task in slot.tasks.values())
        min_gain = _MIN_GAIN_REQUESTED if self._is_requested else _MIN_GAIN_AUTOMATIC
        for move in balance.moves(self._service, tasks, min_gain, lambda node: self._may_take(node, balance)):
            slot = self._reconciler.slot((move.task.slot, ""))
            task = self._txn.copy_task(self._reconciler.create(slot, replaces=move.task))
            task.node_id, task.moved = move.to_node_id, True
            slot.tasks[task.id] = task
            self._txn.put(OBJECT_KIND_TASK, task)
            free -= 1
            if free <= 0:
                return
        if self._is_requested and not self._moving() and not self._is_delayed:
            self._clear_request()

    def _moving(self) -> list[Slot]:
        slots = ((slot, slot.wanted()) for slot in self._reconciler.slots.values())
        return [slot for slot, wanted in slots if len(wanted) > 1 and wanted[-1].moved]

    def _parallelism(self) -> int:
        return max(1, int(self._service.spec.update.parallelism))

    def _is_stable(self) -> bool:
        """Whether all tasks run, apart from those being moved, and none has to be updated."""
        oldest = [wanted[0] for slot in self._reconciler.slots.values() if (wanted := slot.wanted())]
        if len(oldest) != replicas_of(self._service) or self._service.update_status.state in _UPDATING:
            return False
        if not all(map(self._is_up_to_date, oldest)):
            return False
        if not (self._service.rebalance_ignores_budget or all(map(is_proven, oldest))):
            return False
        moving = self._moving()
        return all(len(slot.wanted()) < 2 for slot in self._reconciler.slots.values() if slot not in moving)

    def _is_up_to_date(self, task: Task) -> bool:
        """Whether no update will replace the task now: also true outside a canary that waits to be promoted."""
        if not self._reconciler.is_outdated(task):
            return True
        is_waiting = self._service.update_status.state == UpdateStatus.STATE_CANARY
        return is_waiting and not self._reconciler.is_unstable(task)

    def _has_new_nodes(self) -> bool:
        """Whether an automatic move has a node to go to; if one only has to become stable, plans again then."""
        if self._is_requested:
            return True
        ready = [ns(facts.node.status.since) for facts in self._txn.facts.values() if not facts.refusal]
        new = [since_ns for since_ns in ready if since_ns > self._txn.now_ns - _RECENT_NS]
        unstable = [since_ns for since_ns in new if self._reconciler.must_wait(since_ns + _STABLE_AFTER_NS)]
        return len(unstable) < len(new)

    # Targets

    def _may_take(self, node: Node, balance: Balance) -> bool:
        if not self._is_requested:
            ready_ns = ns(node.status.since)
            if not self._txn.now_ns - _RECENT_NS < ready_ns <= self._txn.now_ns - _STABLE_AFTER_NS:
                return False
        if self._failed_recently(node.id):
            return False
        if balance.starting[node.id] >= MAX_STARTING:
            self._is_delayed = self._reconciler.must_wait(self._txn.now_ns + _POLL_INTERVAL_NS)
            return False
        return True

    def _failed_recently(self, node_id: str) -> bool:
        """Whether a move to the node failed: since the request, or within the backoff of automatic moves."""
        requested_ns = ns(self._service.rebalance_asked_at)
        for task in self._txn.tasks_on_node(node_id).values():
            if task.service_id != self._service.id or not task.moved or task.desired_state <= TASK_STATE_RUNNING:
                continue
            if not self._is_requested:
                if self._reconciler.must_wait(created_ns(task) + _BACKOFF_NS):
                    return True
            elif task.status.state in (TASK_STATE_FAILED, TASK_STATE_REJECTED) and created_ns(task) >= requested_ns:
                return True
        return False

    def _clear_request(self) -> None:
        done = copy_of(self._service)
        done.ClearField("rebalance_asked_at")
        done.rebalance_ignores_budget = False
        self._txn.put(OBJECT_KIND_SERVICE, done)
