"""Waiting for the verdicts on services: one call that answers when there is something to say."""

import asyncio
import contextlib
import time
from hashlib import sha256

from swarm_api.control_pb2 import ServiceProgress, WaitServicesRequest, WaitServicesResponse
from swarm_api.kinds import SERVICE

from swarm_manager.control.permitted import sees
from swarm_manager.core.orchestrate.progress import STABLE_NS, progress
from swarm_manager.core.orchestrate.update import was_rolled_back
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns
from swarm_manager.errors import BadRequestError, TooOldError
from swarm_manager.rpc.servicers import ServicerBase

_MAX_WAIT_S = 25.0  # a follower waits 30 s for the leader's answer
_MAX_SERVICES = 10_000
_SETTLING_INTERVAL_S = 0.05  # time alone changes the verdict on a task that has just started
_MIN_PAUSE_S = 0.02  # one look for a burst of commits
_PAUSE_FACTOR = 10  # a wait for a huge service takes at most a tenth of the leader's time
_FAILURES = frozenset(
    {ServiceProgress.VERDICT_FAILED, ServiceProgress.VERDICT_UPDATE_PAUSED, ServiceProgress.VERDICT_ROLLED_BACK}
)


class ServiceWaitRpcs(ServicerBase):
    """WaitServices."""

    async def WaitServices(self, request: WaitServicesRequest) -> WaitServicesResponse:
        """Answer when the verdicts are final, or differ from those that the caller has seen, or the time is up."""
        _check(request)
        asked_s = duration_ns(request.max_wait) / SECOND_NS if request.HasField("max_wait") else _MAX_WAIT_S
        deadline = time.monotonic() + min(asked_s, _MAX_WAIT_S)
        view = await self._view()
        since = request.since_version or view.index
        while True:
            began = time.monotonic()
            response = _judged(view, request, since, ns(self._store.clock.read().now))
            now = time.monotonic()
            if now >= deadline or _is_answer(request, response):
                return response
            await asyncio.sleep(min(max(_MIN_PAUSE_S, _PAUSE_FACTOR * (now - began)), deadline - now))
            is_settling = any(found.settling or found.without_data for found in response.progress.values())
            await self._next_commit(view.index, _SETTLING_INTERVAL_S if is_settling else deadline - time.monotonic())
            view = await self._view()

    async def _next_commit(self, after: int, within_s: float) -> None:
        with contextlib.suppress(TooOldError):  # then there have been many
            await anext(self._store.follow(after, idle_s=max(within_s, 0)))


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
            if was_rolled_back(service, since):
                found.verdict, found.reason = ServiceProgress.VERDICT_ROLLED_BACK, service.update_status.message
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
    return ServiceProgress.VERDICT_WAITING not in verdicts or bool(verdicts & _FAILURES)
