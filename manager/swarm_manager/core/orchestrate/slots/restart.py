"""Whether and when a task that ended is replaced.

The policy comes from the service as it is now, the attempts from the history of the slot: nothing is kept in memory.
A task that was interrupted, as by a reboot, is no attempt, and is replaced without a delay.
One that had run for a while is replaced at once too, until a crash loop backs off or unless the policy sets a pace.
A node that was down gets its task of a global service back whatever the policy, as a new node would.
"""

import itertools
from collections.abc import Callable
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import RESTART_DELAY_S
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.networks import uses_host_network
from swarm_api.spec.task_template import container_fields
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
    RestartPolicy,
)

from swarm_manager.core.data.takeover import STARTED_AFTER_NS
from swarm_manager.core.orchestrate.slots.reconciler import Slot
from swarm_manager.core.state.objects import copy_of, is_live, names_an_address
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, seconds_ns

#: The first retries in a row come after the configured delay; each further one doubles it, from at least a second, ...
_RETRIES_BEFORE_BACKOFF = 3
_MIN_BACKOFF_NS = SECOND_NS
#: ... up to this.
_MAX_BACKOFF_NS = 60 * SECOND_NS
#: A task that lived this long ends the row of failures.
_HEALTHY_AFTER_NS = 600 * SECOND_NS

_FAILURES = frozenset({TASK_STATE_FAILED, TASK_STATE_REJECTED})


class _Attempt(NamedTuple):
    """A task of the slot that ended, as far as the policy counts it."""

    ended_ns: int
    lived_ns: int  # with the time that it took to prepare it
    due_ns: int  # when it was allowed to start
    earlier: int  # the attempts in a row before it whose tasks were deleted


class RestartDecision(NamedTuple):
    """Whether a slot whose task ended gets a new one, and when that may start (nanoseconds since the epoch)."""

    replace: bool
    not_before_ns: int


def restart_decision(
    slot: Slot, ended: Task, policy: RestartPolicy, is_outdated: Callable[[Task], bool]
) -> RestartDecision:
    """Apply the policy to a task of the slot that ended."""
    if not ended.slot and ended.status.state == TASK_STATE_FAILED and ended.status.roll_call_ns < ended.roll_call_ns:
        return RestartDecision(replace=True, not_before_ns=0)  # it did not outlive an outage
    if ended.status.disconnected and not ended.of_job:  # a job may not be safe to repeat: its policy says
        return RestartDecision(replace=True, not_before_ns=0)
    if ended.status.state == TASK_STATE_SHUTDOWN and ended.desired_state <= TASK_STATE_RUNNING and not ended.of_job:
        return RestartDecision(replace=True, not_before_ns=0)  # by an order that a recovered cluster has forgotten
    if ended.status.interrupted:
        return RestartDecision(replace=_condition_met(ended, policy), not_before_ns=0)
    attempts = _attempts(slot, policy, is_outdated)
    if not _condition_met(ended, policy) or _are_used_up(attempts, policy):
        return RestartDecision(replace=False, not_before_ns=0)
    if _needs_no_delay(ended, attempts, policy):
        return RestartDecision(replace=True, not_before_ns=0)
    return RestartDecision(replace=True, not_before_ns=ns(ended.status.timestamp) + _delay_ns(attempts, policy))


def earliest_start_ns(slot: Slot, policy: RestartPolicy, is_outdated: Callable[[Task], bool]) -> int | None:
    """When to retry a replacement that failed while the old task still runs; None: not again."""
    attempts = _attempts(slot, policy, is_outdated)
    if not attempts:
        return 0
    if policy.condition == RestartPolicy.CONDITION_NONE or _are_used_up(attempts, policy):
        return None
    return attempts[-1].ended_ns + _delay_ns(attempts, policy)


def history_needed(policy: RestartPolicy) -> int:
    """How many ended tasks per slot the policy needs to see."""
    return int(policy.max_attempts) + 1 if policy.max_attempts else 0


def heir_of_attempts(
    slot: Slot, deleted: list[Task], policy: RestartPolicy, is_outdated: Callable[[Task], bool]
) -> Task | None:
    """Return the slot's oldest attempt, changed to count the deleted ones before it; None if none of them counts."""
    counted = (task for task in slot.history() if _is_counted(task, policy) and not task.status.interrupted)
    oldest = next(counted, None)
    if oldest is None:
        return None
    heir = copy_of(oldest)

    def is_other(task: Task) -> bool:
        if is_outdated(task) != is_outdated(heir):  # a restart begins a new count, with the same spec
            return True
        return task.job_iteration != heir.job_iteration or container_fields(task.spec) != container_fields(heir.spec)

    forgotten = Slot(slot.key)
    forgotten.tasks.update((task.id, task) for task in deleted)
    failed = _failed_starts(_attempts(forgotten, policy, is_other), policy)
    heir.earlier_attempts += failed
    return heir if failed else None


def _is_counted(task: Task, policy: RestartPolicy) -> bool:
    if task.status.state == TASK_STATE_COMPLETE:
        return policy.condition != RestartPolicy.CONDITION_ON_FAILURE
    return task.status.state in _FAILURES


def _attempts(slot: Slot, policy: RestartPolicy, is_outdated: Callable[[Task], bool]) -> list[_Attempt]:
    """The slot's tasks of the current spec that ended, in this order."""
    ended = [task for task in slot.tasks.values() if _is_counted(task, policy) and not is_outdated(task)]
    attempts: list[_Attempt] = []
    for attempt, is_interrupted in sorted((_attempt(task), task.status.interrupted) for task in ended):
        if not is_interrupted:
            attempts.append(attempt)
        elif 0 < duration_ns(policy.window) <= attempt.lived_ns:  # it had started successfully
            attempts.clear()
    return attempts


def _attempt(task: Task) -> _Attempt:
    ended_ns = ns(task.status.timestamp)
    began_ns = max(ns(task.meta.created_at), ns(task.start_after))
    lived_ns = 0 if task.status.state == TASK_STATE_REJECTED else ended_ns - began_ns
    return _Attempt(ended_ns, lived_ns, ns(task.start_after), task.earlier_attempts)


def _condition_met(ended: Task, policy: RestartPolicy) -> bool:
    if policy.condition == RestartPolicy.CONDITION_NONE or is_live(ended):
        return False
    return policy.condition == RestartPolicy.CONDITION_ANY or ended.status.state != TASK_STATE_COMPLETE


def _are_used_up(attempts: list[_Attempt], policy: RestartPolicy) -> bool:
    """Whether the last start and all retries allowed after it have failed.

    A task that lived as long as the policy's window was started successfully: attempts are counted again from its end.
    The time between the attempts does not count, or else the growing delay would make a limit unreachable.
    """
    return 0 < policy.max_attempts < _failed_starts(attempts, policy)  # the first one is not a retry


def _failed_starts(attempts: list[_Attempt], policy: RestartPolicy) -> int:
    window_ns = duration_ns(policy.window)
    failed = 0
    for attempt in reversed(attempts):
        failed += 1
        if window_ns and attempt.lived_ns >= window_ns:
            break
        failed += attempt.earlier
    return failed


def _needs_no_delay(ended: Task, attempts: list[_Attempt], policy: RestartPolicy) -> bool:
    """Say whether the task had started well, and nothing asks for a pause. A pause makes limited attempts last."""
    if ended.of_job or policy.HasField("delay") or policy.max_attempts or not ended.status.HasField("running_since"):
        return False
    if ended.status.unhealthy and _excludes_successor(ended):  # its process has yet to stop
        return False
    ran_ns = ns(ended.status.timestamp) - ns(ended.status.running_since)
    return ran_ns >= STARTED_AFTER_NS and _in_a_row(attempts) <= _RETRIES_BEFORE_BACKOFF


def _excludes_successor(task: Task) -> bool:
    """Say whether the task's process holds data, an address or a port that the next one needs."""
    has_host_port = any(port.publish_mode == PortConfig.PUBLISH_MODE_HOST for port in task.endpoint.ports)
    writes = any(not mount.read_only for mount in task.spec.container.mounts)
    return has_host_port or writes or uses_host_network(task.spec) or names_an_address(task.spec)


def _delay_ns(attempts: list[_Attempt], policy: RestartPolicy) -> int:
    delay_ns = duration_ns(policy.delay) if policy.HasField("delay") else seconds_ns(RESTART_DELAY_S)
    doublings = _in_a_row(attempts) - _RETRIES_BEFORE_BACKOFF
    if doublings <= 0:
        return delay_ns
    last_delay_ns = attempts[-1].due_ns - attempts[-2].ended_ns  # the row may be longer than the history that is kept
    doubled_ns = max(max(delay_ns, _MIN_BACKOFF_NS) << min(doublings, 16), 2 * last_delay_ns)
    return max(delay_ns, min(doubled_ns, _MAX_BACKOFF_NS))


def _in_a_row(attempts: list[_Attempt]) -> int:
    """How many of the last attempts followed each other closely."""
    if not attempts:
        return 0
    count = 1
    for earlier, later in reversed(list(itertools.pairwise(attempts))):
        if later.ended_ns - earlier.ended_ns > _HEALTHY_AFTER_NS:
            break
        count += 1
    return count


def ask_for_restart(txn: PlanningTransaction, service: Service, since: Timestamp) -> None:
    """Have the service's tasks replaced that were created before this time."""
    restarted = copy_of(service)
    restarted.restart_asked_at.CopyFrom(max(since, service.restart_asked_at, key=ns))
    if restarted.update_status.ignores_budget:  # the user forced an update, not this restart
        restarted.update_status.ignores_budget = False
    txn.put(SERVICE.number, restarted)
