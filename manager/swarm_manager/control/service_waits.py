"""Waiting for the verdicts on services: one call that answers when there is something to say."""

import math
import time
from hashlib import sha256

from swarm_api.control_pb2 import ServiceProgress, WaitServicesRequest, WaitServicesResponse
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.states import is_wanted

from swarm_manager.control.long_polls import deadline_of, wait_for_news
from swarm_manager.control.permitted import sees
from swarm_manager.core.orchestrate.dependencies.graph import runs_once
from swarm_manager.core.orchestrate.removals.retiring import has_removals_due
from swarm_manager.core.orchestrate.verdicts.dead_ends import is_at_dead_end, latest_failure
from swarm_manager.core.orchestrate.verdicts.failure_notes import (
    failure_notes,
    held_up_notes,
    overdue_notes,
    pruned_notes,
)
from swarm_manager.core.orchestrate.verdicts.progress import STABLE_NS, progress
from swarm_manager.core.orchestrate.verdicts.stack_outcome import way_back
from swarm_manager.core.orchestrate.verdicts.telling_task import telling_task
from swarm_manager.core.orchestrate.verdicts.write_verdict import is_undone, judge_write
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import duration_ns, ns
from swarm_manager.errors import BadRequestError
from swarm_manager.rpc.servicers import ServicerBase

_MAX_SERVICES = 10_000
_SETTLING_INTERVAL_S = 0.05  # time alone changes the verdict on a task that has just started
_FAILURES = frozenset(
    {ServiceProgress.VERDICT_FAILED, ServiceProgress.VERDICT_UPDATE_PAUSED, ServiceProgress.VERDICT_ROLLED_BACK}
)


class ServiceWaitRpcs(ServicerBase):
    """WaitServices."""

    async def WaitServices(self, request: WaitServicesRequest) -> WaitServicesResponse:
        """Answer when the verdicts are final, or differ from those that the caller has seen, or the time is up."""
        _check(request)
        deadline = deadline_of(request)
        view = await self._view()
        since = request.since_version or view.index
        while True:
            began = time.monotonic()
            response = _judged(view, request, since, ns(self._store.clock.read().now))
            if time.monotonic() >= deadline or _is_answer(request, response):
                return response
            is_settling = any(found.settling or found.without_data for found in response.progress.values())
            idle_s = _SETTLING_INTERVAL_S if is_settling else math.inf
            ids = {*request.services, *(service.id for service in response.services.values())}
            await wait_for_news(self._store, view, ids, began, deadline, idle_s=idle_s)
            view = await self._view()


def _check(request: WaitServicesRequest) -> None:
    if not 0 < len(request.services) <= _MAX_SERVICES:
        raise BadRequestError(f"Name from 1 to {_MAX_SERVICES} services to wait for.")
    if min(duration_ns(request.max_wait), duration_ns(request.stable_for)) < 0:
        raise BadRequestError("The durations max_wait and stable_for must not be negative.")


def _judged(view: View, request: WaitServicesRequest, since: int, now_ns: int) -> WaitServicesResponse:
    stable_ns = duration_ns(request.stable_for) if request.HasField("stable_for") else STABLE_NS
    response, digest, is_visible = WaitServicesResponse(version=view.index), sha256(), sees(view)
    for reference in dict.fromkeys(request.services):
        found = response.progress[reference]
        service = view.referred_to(SERVICE, reference)
        if service is not None and is_visible(service):
            found.CopyFrom(progress(view, service.id, now_ns, stable_ns))
            means_undone_write = not request.since_version and is_undone(view, service)
            version = min(since, service.spec_version.index - 1) if means_undone_write else since
            judge_write(view, service, version, found)
            _add_advice(view, service, found, now_ns)
            if found.verdict == found.VERDICT_WAITING and (failure := latest_failure(view, service)):
                found.latest_failure = failure
                found.dead_end = is_at_dead_end(view, service, since)
            if found.verdict == found.VERDICT_CONVERGED and has_removals_due(view, service.id, now_ns, stable_ns):
                found.verdict, found.reason = found.VERDICT_WAITING, "what it replaces is about to be removed"
            if found.log_task_id and not is_visible(view.tasks[found.log_task_id]):
                found.log_task_id = ""
            response.services[reference].CopyFrom(service)
            response.services[reference].ClearField("history")
            digest.update(service.meta.version.SerializeToString())
        elif any(map(is_visible, view.tasks_of_service(reference).values())):  # they outlive it on nodes that are down
            found.CopyFrom(progress(view, reference))
        else:
            found.verdict = ServiceProgress.VERDICT_REMOVED
        digest.update(found.SerializeToString())
    response.digest = digest.hexdigest()
    return response


def _add_advice(view: View, service: Service, found: ServiceProgress, now_ns: int) -> None:
    if found.superseded or found.verdict not in (*_FAILURES, found.VERDICT_WAITING):
        return
    if (remedy := way_back(view, service)) is not None:
        found.way_back.CopyFrom(remedy)
    was_rolled_back = found.verdict == found.VERDICT_ROLLED_BACK
    if (task := telling_task(view, service, now_ns, was_rolled_back=was_rolled_back)) is not None:
        found.log_task_id = task.id
    if found.verdict == found.VERDICT_UPDATE_PAUSED or (was_rolled_back and is_undone(view, service)):
        found.notes.extend(failure_notes(view, service))
        if runs_once(view, service):
            found.notes.extend(held_up_notes(view, service, sees(view)))
    elif found.verdict == found.VERDICT_FAILED:
        found.notes.extend(held_up_notes(view, service, sees(view)))
        found.notes.extend(overdue_notes(filter(is_wanted, view.tasks_of_service(service.id).values())))
    if found.verdict in _FAILURES:
        found.notes.extend(pruned_notes(view, service, sees(view)))


def _is_answer(request: WaitServicesRequest, response: WaitServicesResponse) -> bool:
    if request.seen_digest:
        return response.digest != request.seen_digest
    verdicts = {found.verdict for found in response.progress.values()}
    return ServiceProgress.VERDICT_WAITING not in verdicts or bool(verdicts & _FAILURES)
