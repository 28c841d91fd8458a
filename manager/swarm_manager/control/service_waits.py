"""Waiting for the verdicts on services: one call that answers when there is something to say."""

import math
import time
from hashlib import sha256

from swarm_api.control_pb2 import ServiceProgress, WaitServicesRequest, WaitServicesResponse
from swarm_api.kinds import SERVICE

from swarm_manager.control.long_polls import deadline_of, wait_for_news
from swarm_manager.control.permitted import sees
from swarm_manager.core.orchestrate.verdicts.judge import STABLE_NS
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.orchestrate.verdicts.wait_answers import FAILED_VERDICTS, Wait, answer_to
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import duration_ns, ns
from swarm_manager.errors import BadRequestError
from swarm_manager.rpc.servicers import ServicerBase

_MAX_SERVICES = 10_000
_SETTLING_INTERVAL_S = 0.05  # time alone changes the verdict on a task that has just started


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
    awaited = filter(None, (view.referred_to(SERVICE, reference) for reference in request.services))
    ids = {service.id for service in awaited if is_visible(service)} if request.until else ()
    wait = Wait(since, bool(request.since_version), stable_ns, is_visible, request.until, ids)
    for reference in dict.fromkeys(request.services):
        found = response.progress[reference]
        service = view.referred_to(SERVICE, reference)
        if service is not None and is_visible(service):
            found.CopyFrom(answer_to(wait, view, service, now_ns))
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


def _is_answer(request: WaitServicesRequest, response: WaitServicesResponse) -> bool:
    if request.seen_digest:
        return response.digest != request.seen_digest
    verdicts = {found.verdict for found in response.progress.values()}
    return ServiceProgress.VERDICT_WAITING not in verdicts or bool(verdicts & FAILED_VERDICTS)
