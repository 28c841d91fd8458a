"""Finds and lists containers, and waits for them.

Any manager serves a wait from its own state, as it does a watch, so that `docker run` outlasts an election.
"""

import time
from collections.abc import AsyncIterator, Iterator, Sequence

from swarm_api.ids import hex_id
from swarm_api.kinds import SERVICE
from swarm_api.naming import container_name
from swarm_api.objects_pb2 import RunStatus, Service, Task
from swarm_api.standalone_pb2 import (
    ClusterContainer,
    GetContainerRequest,
    ListContainersRequest,
    ListContainersResponse,
    WaitContainerRequest,
)
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import TASK_STATE_ORPHANED

from swarm_manager.control.permitted import sees
from swarm_manager.control.recent_exits import recently_exited
from swarm_manager.core.access.container_names import docker_name
from swarm_manager.core.orchestrate.workloads.container_states import (
    ACTIVE,
    Owner,
    describe,
    is_deferred,
    is_settled,
    lasting_failure,
    note_exit_code,
    obstacle,
    waits_for_node,
)
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.following import follow_merging
from swarm_manager.store.interface import Batch
from swarm_manager.store.leader_contact import POLL_INTERVAL_S, LeaderContact

_SHOWN = 200  # characters of a name that was not found
#: How long a wait bears with a node that is down or failing. That may pass; and compose gives up all its other starts
#: at the first error, so they get this time.
PATIENCE_S = 10.0


class ContainerReadRpcs(ServicerBase):
    """GetContainer, ListContainers, WaitContainer."""

    async def GetContainer(self, request: GetContainerRequest) -> ClusterContainer:
        """Return one container."""
        view = await self._view()
        return describe(view, find_container(view, request.container))

    async def ListContainers(self, request: ListContainersRequest) -> ListContainersResponse:
        """Return the containers with these labels, the newest first."""
        view = await self._view()
        labels = dict(request.labels)
        chosen = [owner for owner in _owners(view) if _has_labels(owner, labels)]
        chosen.sort(key=lambda owner: (ns(owner.meta.created_at), owner.id), reverse=True)
        listed = ListContainersResponse()
        for owner in chosen:
            found = describe(view, owner)
            if request.all or found.state in ACTIVE:
                listed.containers.add().CopyFrom(found)
        return listed

    async def WaitContainer(self, request: WaitContainerRequest) -> AsyncIterator[ClusterContainer]:
        """Send the container now, and again when the condition is met or the container is gone."""
        view = await self._store.catch_up()
        try:
            owner = find_container(view, request.container)
        except NotFoundError:
            if (exited := recently_exited(self._store, request.container)) is None:
                raise
            yield exited
            _is_met(view, request.until, exited, exited)  # raises if it was removed because it could not start
            yield exited
            return
        first, latest = describe(view, owner), describe(view, owner)
        yield first
        contact = LeaderContact(self._store, is_patient=True)
        commits = follow_merging(self._store, view, POLL_INTERVAL_S, [owner.id])  # the polls find any obstacle
        unhindered_s = time.monotonic()
        while not _is_met(view, request.until, first, latest):
            if not (hindrance := _hindrance(view, request.until, latest)):
                unhindered_s = time.monotonic()
            elif time.monotonic() - unhindered_s >= PATIENCE_S:
                raise RefusedError(f"Container {latest.name}: {hindrance}")
            fresh = await anext(commits)
            contact.check(has_news=bool(fresh))
            view = self._store.snapshot
            if (current := view.services.get(owner.id) or view.tasks.get(owner.id)) is not None:
                latest = describe(view, current)
            elif _take_last_state(latest, owner, fresh):
                _is_met(view, request.until, first, latest)  # raises if it was removed because it could not start
                if request.until != WaitContainerRequest.UNTIL_SETTLED:
                    _require_known_end(latest, has_lagged=fresh[-1].is_merged)
                break
        yield latest


def find_container(view: View, text: str) -> Owner:
    """Return the service or task that has this container, if the caller may see it."""
    name = text.removeprefix("/")
    service = view.named(SERVICE, name)
    if service is not None and is_standalone(service) and sees(view)(service):
        return service
    found = [owner for owner in _owners(view) if hex_id(owner.id).startswith(name) or _is_name_of(owner, name)]
    if not found or not name:
        raise NotFoundError(f"No such container: {text[:_SHOWN]}")
    if all(isinstance(owner, Task) and owner.status.container.container_id == name for owner in found):
        return max(found, key=lambda task: ns(task.meta.created_at))  # each has taken it over from the one before
    if len(found) > 1 and _is_name_of(found[0], name):
        raise BadRequestError(f"Containers of {len(found)} projects are named {name}; give the id of one.")
    if len(found) > 1:
        raise BadRequestError(f"The ids of {len(found)} containers begin with {name}; give more of the id.")
    return found[0]


def _is_name_of(owner: Owner, name: str) -> bool:
    if isinstance(owner, Service):
        return name == docker_name(owner) and not owner.pending_delete
    return name in (container_name(owner), owner.status.container.container_id)


def _owners(view: View) -> Iterator[Owner]:
    may_see = sees(view)
    yield from (service for service in view.services.values() if is_standalone(service) and may_see(service))
    for task in view.tasks.values():
        if not is_standalone(task) and task.status.container.container_id and may_see(task):
            yield task


def _has_labels(owner: Owner, wanted_labels: dict[str, str]) -> bool:
    for key, wanted in wanted_labels.items():
        spec = owner.spec.task if isinstance(owner, Service) else owner.spec
        labels = spec.container.labels if key in spec.container.labels else spec.standalone.image_labels
        if key not in labels or wanted not in ("", labels[key]):
            return False
    return True


def _take_last_state(container: ClusterContainer, owner: Owner, batches: Sequence[Batch]) -> bool:
    """Copy what these commits deleted of the container, such as its exit code. Return whether that is all of it."""
    deleted = {event.id: event.old for batch in batches for event in batch.events if event.new is None}
    if isinstance(task := deleted.get(container.task.id), Task):
        container.task.CopyFrom(task)
        note_exit_code(container, is_lost=task.status.HasField("running_since"))
        if container.state in ACTIVE and not is_live(task):
            container.state = ClusterContainer.STATE_EXITED
    if isinstance(service := deleted.get(owner.id), Service):
        container.service.CopyFrom(service)
    return owner.id in deleted


def _require_known_end(last_seen: ClusterContainer, *, has_lagged: bool) -> None:
    """Raise RefusedError if a container that is gone may have had another exit than the one that we know."""
    run = last_seen.task.status.container.run
    unknown = f"How container {last_seen.name} ended is unknown: it was removed while"
    if has_lagged and not (last_seen.service.pending_delete and run.phase == RunStatus.PHASE_EXITED):
        raise RefusedError(f"{unknown} this manager lagged behind.")
    if is_live(last_seen.task) and run.phase == RunStatus.PHASE_RUNNING and not run.stop_deferred:
        raise RefusedError(f"{unknown} its node {last_seen.node_name} was down.")


def _hindrance(view: View, until: int, now: ClusterContainer) -> str:
    """Return what holds up a request that stays in force, or an empty text."""
    if until != WaitContainerRequest.UNTIL_SETTLED:
        return ""
    if now.service.run.number and waits_for_node(view, now.task):
        reason = obstacle(view, now.service, now.task)
        if reason and not now.task.node_id:
            return f"it does not run, and starts as soon as it can. {reason}"
        return reason
    return lasting_failure(view, now.task)


def _is_met(view: View, until: int, first: ClusterContainer, now: ClusterContainer) -> bool:
    """Say whether the wait is over; raise RefusedError if it cannot succeed."""
    run, first_run = now.task.status.container.run, first.task.status.container.run
    if until == WaitContainerRequest.UNTIL_SETTLED:
        if is_deferred(view, now.service, now.task):
            return True
        if _hindrance(view, until, now) and waits_for_node(view, now.task):
            return False
        if reason := obstacle(view, now.service, now.task):
            raise RefusedError(f"Container {now.name}: {reason}")
        return not now.HasField("service") or is_settled(now.service, now.task)
    if now.state == ClusterContainer.STATE_DEAD or now.task.status.state == TASK_STATE_ORPHANED:
        reason = now.task.status.err or f"its node {now.node_name} is down"
        raise RefusedError(f"How container {now.name} ends is unknown: {reason}.")
    if until == WaitContainerRequest.UNTIL_REMOVED:
        return False
    if now.state == ClusterContainer.STATE_REMOVING and run.phase == run.PHASE_RUNNING:
        return False  # its exit code is yet to come
    if until == WaitContainerRequest.UNTIL_NOT_RUNNING and now.state not in ACTIVE:
        return True
    if not now.HasField("service"):
        return now.state == ClusterContainer.STATE_EXITED
    return run.finished_at not in ("", first_run.finished_at) or bool(run.error and run.number > first_run.number)
