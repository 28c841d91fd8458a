"""How much of a decided change the cluster allows now, and the service with that count."""

from bisect import bisect_left
from collections.abc import Iterator
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.states import is_wanted
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.autoscale.obstacles import why_fixed
from swarm_manager.core.autoscale.rules import Decision
from swarm_manager.core.orchestrate.dependencies.update_blockers import update_blocker
from swarm_manager.core.orchestrate.slots.budget import unavailable
from swarm_manager.core.planner import plan
from swarm_manager.core.quotas import growths
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.core.state.update_states import UNDER_WAY

#: These may last for days. New slots get the release that works, but a removal might take its last tasks.
_UNFINISHED = frozenset({UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED, UpdateStatus.STATE_CANARY})


class Step(NamedTuple):
    """The count that a service gets."""

    replicas: int
    limit: str = ""  # why it is not the decided one, as a clause


def is_autoscaled(service: Service) -> bool:
    """Say whether the service follows its load. One that is stopped, or scaled to 0, stays so."""
    is_leaving = service.pending_delete or service.retiring.pruned
    return service.spec.HasField("autoscale") and service.spec.replicated.replicas > 0 and not is_leaving


def allowed_step(view: View, service: Service, wanted: int, now: Timestamp, ids: Iterator[str]) -> Step:
    """Return the count nearest to `wanted` that the service may get now. The `ids` are for a plan on trial."""
    present = service.spec.replicated.replicas
    if wanted == present:
        return Step(present)
    if reason := why_fixed(view, service):
        return Step(present, reason)
    is_blocked = update_blocker(view, service) is not None  # that may last for days
    if service.update_status.state in UNDER_WAY and not (is_blocked and wanted > present):
        return Step(present, "an update is under way")
    if wanted < present:
        return _shrunk(view, service, wanted)
    step = Step(wanted)
    more = range(present + 1, wanted + 1)
    within_quota = present + bisect_left(more, True, key=lambda count: _exceeds_quota(view, service, count))
    if within_quota < wanted:
        step = Step(within_quota, "a quota allows no more")
    if step.replicas > present and (placed := _placed(view, service, step.replicas, now, ids)) < step.replicas:
        step = Step(max(placed, present), "no more can be placed")
    return step


def scaled(service: Service, decision: Decision, step: Step, now: Timestamp) -> Service:
    """Return the service with the step's count. Raising `autoscaled.number` keeps the change out of its history."""
    changed = _with_count(service, step.replicas)
    changed.autoscaled.number += 1
    changed.autoscaled.at.CopyFrom(now)
    changed.autoscaled.cause = "; ".join(filter(None, (decision.cause, step.limit)))
    return changed


def _shrunk(view: View, service: Service, wanted: int) -> Step:
    present, budget = service.spec.replicated.replicas, service.spec.max_unavailable
    if service.update_status.state in _UNFINISHED or service.rollout.stalled:
        return Step(present, "an update is unfinished")
    if not budget:
        return Step(wanted)
    fewest = min(present, present - budget + len(unavailable(view, service)))
    return Step(wanted) if wanted >= fewest else Step(fewest, "its disruption budget lets no more stop at once")


def _exceeds_quota(view: View, service: Service, count: int) -> bool:
    return not all(growth.fits for growth in growths(view, [service], [_with_count(service, count)]))


def _placed(view: View, service: Service, count: int, now: Timestamp, ids: Iterator[str]) -> int:
    """Return how many slots would have a node and their addresses if the service had this count."""
    trial = Transaction(view)
    trial.put(SERVICE.number, _with_count(service, count))
    planned = state_after(trial, ChangeSet(changes=plan(trial, now, {service.id}, ids).changes))
    tasks = planned.tasks_of_service(service.id).values()
    return len({task.slot for task in tasks if is_wanted(task) and is_assigned(task)})


def _with_count(service: Service, count: int) -> Service:
    changed = copy_of(service)
    changed.spec.replicated.replicas = count
    if changed.canary.stable.HasField("replicated"):
        changed.canary.stable.replicated.replicas = count
    return changed
