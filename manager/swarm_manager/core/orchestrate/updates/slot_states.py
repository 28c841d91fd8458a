"""Where each slot of a service stands in its update.

Nothing of this is stored: the tasks show it, so a new leader finds the same. Classifying changes nothing, and sets no
timer. A state says when time alone will change it, and `update.py` asks for a plan at that time.
"""

from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property, partial

from swarm_api.objects_pb2 import Task, UpdateStatus
from swarm_api.states import is_failure, is_wanted
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_REJECTED,
    UpdateConfig,
)

from swarm_manager.core.data.pinning import may_pin_slots
from swarm_manager.core.orchestrate.slots.budget import blocked
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.slots.outages import is_left_out
from swarm_manager.core.orchestrate.slots.probation import probation_ns
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, SlotKey, created_ns
from swarm_manager.core.orchestrate.specs.canary import size_of
from swarm_manager.core.orchestrate.specs.spec_changes import config_in_force, monitor_ns
from swarm_manager.core.orchestrate.updates.update_failures import fails_update, is_of_update
from swarm_manager.core.schedule.pipeline import outgoing_task, waits_for_node
from swarm_manager.core.state.objects import is_assigned, is_live, is_proven, proven_since_ns, was_proven
from swarm_manager.core.state.times import duration_ns, ns, seconds_ns
from swarm_manager.core.state.update_states import ROLLING_BACK

#: Each successor without a node holds addresses, and so many of them mean that the release fits nowhere.
_MAX_WITHOUT_NODE = 16
#: A task whose node has its image is prepared within this time.
_PREPARED_WITHIN_NS = seconds_ns(3)
FAILED_STATES = frozenset({TASK_STATE_FAILED, TASK_STATE_REJECTED})


class Phase(Enum):
    """How far the update has come in a slot. docs/internals/deploys.md has a diagram."""

    OUTDATED = auto()  #: its newest task has an earlier spec
    PREPARING = auto()  #: the new task gets its node and image, while the old one runs on
    STARTING = auto()  #: the new task has yet to be proven, or to take over
    MONITORED = auto()  #: the update's delay runs, or the release has not outlived `monitor` in any slot yet
    DONE = auto()
    FAILED = auto()  #: a task of the update has failed there (`update_failures.py`)


class Side(Enum):
    """Which spec a task matches."""

    CURRENT = "the service's spec"
    STABLE = "the spec for tasks outside the canary"
    NEITHER = "an older one: the task has to be replaced"


class Excuse(Enum):
    """Why the update does not wait for a slot that it has begun."""

    FORCED = auto()  #: a user has forced the update, and the slot was down by then
    NO_NODE = auto()  #: the new task finds no node, and nothing was given up for it
    NO_IMAGE = auto()  #: the new task of a rollback still fetches its image, and nothing was given up for it


@dataclass(slots=True)
class SlotState:
    """One slot at the beginning of an update's step."""

    slot: Slot
    task: Task  #: its newest one
    side: Side
    phase: Phase
    is_down: bool  #: it does not serve, whether or not the update has caused that
    is_tolerated: bool  #: the update's settings allow it to be down
    excuse: Excuse | None
    outgoing: Task | None  #: the old task, while the new one waits for the update to stop it
    wake_at_ns: int | None

    @property
    def is_busy(self) -> bool:
        """Whether the update has begun the slot, and not finished it."""
        return self.phase in (Phase.PREPARING, Phase.STARTING, Phase.MONITORED)

    def note_outgoing_stopped(self) -> None:
        """Move on from PREPARING. The slot has given something up now, so what its task lacks is no excuse."""
        self.outgoing = None
        if self.phase is Phase.PREPARING:
            self.phase = Phase.STARTING
        if self.excuse is not Excuse.FORCED:
            self.excuse = None


class UpdateSlots:
    """The slots that an update covers, for one plan. `filled` has each with the newest task that it had at first."""

    def __init__(self, reconciler: ServiceReconciler) -> None:
        self.reconciler = reconciler
        self._txn = reconciler.txn
        self._is_of_update = partial(is_of_update, reconciler)
        rules = NodeRules(reconciler.service)
        filled = ((slot, newest) for slot in reconciler.in_order() if (newest := slot.newest()) is not None)
        self.filled = [(slot, task) for slot, task in filled if not is_left_out(self._txn, rules, task)]

    def classify(self) -> list[SlotState]:
        """Return the state of each slot."""
        return [self._classify(slot, task) for slot, task in self.filled]

    def _classify(self, slot: Slot, task: Task) -> SlotState:
        is_away = self.is_away(task)
        is_tolerated = self._is_tolerated(slot, task)
        phase, delay_ends_ns = self._phase(slot, task, is_tolerated=is_tolerated)
        times_ns = delay_ends_ns, self._trial_ends_ns or 0, 0 if is_away else self._up_at_ns(slot) or 0
        return SlotState(
            slot=slot,
            task=task,
            side=self.side(task),
            phase=phase,
            is_down=not is_away and self.is_down(slot),
            is_tolerated=is_tolerated,
            excuse=self._excuse(slot, task),
            outgoing=self._outgoing(task),
            wake_at_ns=min((at_ns for at_ns in times_ns if at_ns > self._txn.now_ns), default=None),
        )

    # The phase

    def _phase(self, slot: Slot, task: Task, *, is_tolerated: bool) -> tuple[Phase, int]:
        """Return the first phase that applies, and when the slot's delay ends if it is in one."""
        old = None if task.falls_back or self.is_away(task) else slot.tasks.get(task.replaces)
        if old is not None and self.is_update_step(old, task):
            if is_wanted(old) and task.turn:
                return Phase.PREPARING, 0
            is_unproven = is_live(task) and not was_proven(task) and not fails_update(self.reconciler, task)
            if is_unproven or (is_wanted(old) and not self.may_stop([old])):
                return Phase.STARTING, 0
        if old is not None and (ends_ns := self._delay_ends_ns(slot, old, task)) > self._txn.now_ns:
            return Phase.MONITORED, ends_ns
        if not is_tolerated and self._is_on_trial(slot, task):
            return Phase.MONITORED, 0
        if slot.key in self.failures:
            return Phase.FAILED, 0
        return Phase.DONE if self.side(task) is Side.CURRENT else Phase.OUTDATED, 0

    def _delay_ends_ns(self, slot: Slot, old: Task, task: Task) -> int:
        """The delay begins with the slot's first new task. A crash does not shorten it."""
        delay_ns = duration_ns(self._config.delay)
        if self.is_update_step(old, task):
            return max(ns(task.status.timestamp), proven_since_ns(task)) + delay_ns
        earlier = filter(self._is_of_update, slot.history() if delay_ns else ())
        return min((proven_since_ns(tried) + delay_ns for tried in earlier if was_proven(tried)), default=0)

    def _is_on_trial(self, slot: Slot, task: Task) -> bool:
        """Say whether the slot is among the first with a release that has yet to outlive `monitor` anywhere."""
        if self._trial_ends_ns is not None and self._trial_ends_ns <= self._txn.now_ns:
            return False
        has_new_release = bool(task.replaces) and self._is_of_update(task) and is_proven(task)
        return has_new_release and self.serves(slot) and not self._is_short_lived

    @cached_property
    def _trial_ends_ns(self) -> int | None:
        """It is 0 for an update without a trial, and None until a new task is proven."""
        if self._status.state in ROLLING_BACK or self._config.failure_action == UpdateConfig.FAILURE_ACTION_CONTINUE:
            return 0
        since_ns = self.reconciler.first_proof_ns
        return None if since_ns is None else since_ns + monitor_ns(self.reconciler.service)

    @cached_property
    def _is_short_lived(self) -> bool:
        ended = (task for slot, _ in self.filled for task in slot.history() if task.status.state == TASK_STATE_COMPLETE)
        return any(map(self._is_of_update, ended))

    @cached_property
    def failures(self) -> dict[SlotKey, Task]:
        """The last task of each slot that counts as a failure of this update."""
        found = {}
        for slot, _ in self.filled:
            if failed := [task for task in slot.tasks.values() if fails_update(self.reconciler, task)]:
                found[slot.key] = max(failed, key=lambda task: ns(task.status.timestamp))
        return found

    # Whether it is down

    def serves(self, slot: Slot) -> bool:
        """Say whether a task of the slot is proven at this moment."""
        return any(map(self.reconciler.is_running, slot.wanted()))

    def is_down(self, slot: Slot) -> bool:
        """Say whether the service has lost this slot. After a crash it is back only when its probation is over."""
        up_at_ns = self._up_at_ns(slot)
        return up_at_ns is None or up_at_ns > self._txn.now_ns

    def _up_at_ns(self, slot: Slot) -> int | None:
        """Return from when on the slot is no loss; None if time alone does not bring it back.

        A slot that was just added or finds no node is no loss: its task may need the room that old tasks take. But one
        that waits for the node with its data is, because the other members may be all that is left of a quorum.
        """
        wanted = slot.wanted()
        oldest, newest = wanted[0], wanted[-1]
        is_first_start = is_live(newest) and not (newest.replaces or newest.status.unready or was_proven(newest))
        if is_first_start or newest.status.state == TASK_STATE_COMPLETE:
            return 0
        if not any(map(is_assigned, slot.tasks.values())):
            return 0
        if not self.serves(slot):
            return 0 if waits_for_node(newest) and not may_pin_slots(self._txn, self.reconciler.service) else None
        probation = probation_ns(self._txn, oldest, self.reconciler.differs_from(oldest))
        return proven_since_ns(oldest) + probation if probation else 0

    def _is_tolerated(self, slot: Slot, task: Task) -> bool:
        """A failure that has not stopped the update is within its settings, or from before a user resumed it."""
        if self._status.ignores_budget:
            return not self.is_away(task) and self.is_down(slot)
        if self._config.failure_action == UpdateConfig.FAILURE_ACTION_CONTINUE:
            return self.was_tried(slot)
        if task.status.state == TASK_STATE_FAILED and ns(task.status.timestamp) < ns(self._status.resumed_at):
            return True
        return slot.key in self.failures

    # Whether it is excused

    def _excuse(self, slot: Slot, task: Task) -> Excuse | None:
        if self._status.ignores_budget and self._was_down_when_forced(slot, task):
            return Excuse.FORCED
        if 0 < self.image_is_late_at_ns(slot, task) <= self._txn.now_ns:
            return Excuse.NO_IMAGE
        return Excuse.NO_NODE if slot.key in self._without_node else None

    def image_is_late_at_ns(self, slot: Slot, task: Task) -> int:
        """Return from when on a rollback goes on without this slot; 0 if it waits for it."""
        if self._status.state not in ROLLING_BACK or task.status.state > TASK_STATE_PREPARING or waits_for_node(task):
            return 0
        old = slot.tasks.get(task.replaces)
        was_taken_down = old is not None and was_proven(old) and not is_wanted(old) and not is_failure(old.status)
        if was_taken_down or self.side(task) is not Side.CURRENT:
            return 0
        return created_ns(task) + _PREPARED_WITHIN_NS

    def _was_down_when_forced(self, slot: Slot, task: Task) -> bool:
        forced_ns = ns(self._status.resumed_at)
        old = slot.tasks.get(task.replaces, task)
        has_served_since = task.turn and (is_live(old) or ns(old.status.timestamp) >= forced_ns)
        was_stopped = created_ns(task) < forced_ns and not has_served_since
        return was_stopped or not old.node_id or self._txn.node_is_gone(old.node_id)

    @cached_property
    def _without_node(self) -> set[SlotKey]:
        stranded, unfit = [], []
        for slot, task in self.filled:
            if not waits_for_node(task) or (old := slot.tasks.get(task.replaces)) is None:
                continue
            facts = self._txn.facts.get(old.node_id)
            if facts is None or facts.refusal:
                stranded.append(slot.key)
            elif outgoing_task(self._txn, task) is not None:
                unfit.append(slot.key)
        return {*stranded, *unfit[:_MAX_WITHOUT_NODE]}

    # Single facts

    def side(self, task: Task) -> Side:
        """Say which spec the task matches."""
        if not self.reconciler.is_outdated(task):
            return Side.CURRENT
        if self.reconciler.stable is None or self.reconciler.is_unstable(task):
            return Side.NEITHER
        return Side.STABLE

    def target(self) -> int:
        """Return how many slots are to get the current spec: all, or the share of a canary."""
        total = len(self.filled)
        return total if self.reconciler.stable is None else size_of(self.reconciler.service.canary.share, total)

    def has_outgoing(self) -> bool:
        """Say whether any new task waits for the update to stop its old one."""
        return any(self._outgoing(task) for _, task in self.filled)

    def _outgoing(self, task: Task) -> Task | None:
        is_successor = task.turn == Task.TURN_OF_UPDATE and self.side(task) is not Side.NEITHER
        return outgoing_task(self._txn, task) if is_successor else None

    def is_away(self, task: Task) -> bool:
        """Say whether it is a global service's task for a node that is down. The update does not wait for that."""
        return not task.slot and self._txn.node_is_gone(task.node_id)

    def is_update_step(self, old: Task, new: Task) -> bool:
        """Say whether the update made one task replace the other, rather than a failure or a move."""
        return self.side(new) not in (Side.NEITHER, self.side(old))

    def was_tried(self, slot: Slot) -> bool:
        """Say whether this update gave the slot a task that failed or is unready, however late."""
        failed = (task for task in slot.tasks.values() if task.status.state in FAILED_STATES or task.status.unready)
        return any(map(self._is_of_update, failed))

    def may_stop(self, tasks: list[Task]) -> bool:
        """Say whether the disruption budgets let this update stop the tasks."""
        return self._status.ignores_budget or not blocked(self._txn, tasks)

    @property
    def _status(self) -> UpdateStatus:
        return self.reconciler.service.update_status

    @property
    def _config(self) -> UpdateConfig:
        return config_in_force(self.reconciler.service)
