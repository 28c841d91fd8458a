"""Decides from the specs alone whether replicas share a volume that has no copy yet.

Of the services that mount it, the *first users* are those that do not have to start after another one. A single first
user gets a copy for each replica, as a replicated database needs. Several make it a shared volume, as under docker
compose, and its record says so for good. There only replicas that are kept apart get copies of their own.

Example: `web` and `worker` mount `uploads`, so all their replicas run on one node. If `worker` depends on `web`,
each replica of `web` has its own copy, and `worker` gets one of them.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._mount_kinds import MountKind, of_kind
from swarm_api.spec.affinities import AffinityError, Rule, parse_affinity
from swarm_api.spec.modes import has_one_task, is_on_every_node, is_scaled_to_zero, is_stopped
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.data.copies import copies_of, is_abandoned
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.graphs import reachable
from swarm_manager.core.state.snapshot import View

#: A slot that no task has: a pattern that matches it means all tasks of the service, not a single one.
ANY_SLOT = 10**9


class _Need(NamedTuple):
    service_id: str
    condition: int


def _volume_names(spec: TaskSpec) -> list[str]:
    return [mount.source for mount in of_kind(spec.container.mounts, MountKind.VOLUME)]


_by_volume = Lookup(SERVICE, lambda service: _volume_names(service.spec.task))


def new_volumes(view: View, spec: TaskSpec) -> list[str]:
    """Name the spec's local volumes that have no copy yet, or only abandoned ones, as an interrupted plan leaves."""
    return [name for name in _volume_names(spec) if _is_new(view, name)]


def _is_new(view: View, volume: str) -> bool:
    return all(is_abandoned(view, volume, copy) for copy in copies_of(view, view.named(VOLUME, volume)))


def with_fellow_users(view: View, service_ids: Iterable[str]) -> set[str]:
    """Add the services with which these begin a volume, also through others. One plan has to place them all."""

    @cache
    def beginners(volume: str) -> list[str]:
        return [user.id for user in users_of(view, volume)] if _is_new(view, volume) else []

    def fellows(service_id: str) -> list[str]:
        service = view.services.get(service_id)
        volumes = _volume_names(service.spec.task) if service else ()
        return [user_id for volume in volumes for user_id in beginners(volume)]

    return reachable(service_ids, fellows)


def users_of(view: View, volume: str) -> list[Service]:
    """Return the services that mount the volume, and get tasks without a further request or a schedule."""
    return sorted(filter(_starts_by_itself, _by_volume.find(view, volume)), key=name_of)


def _starts_by_itself(service: Service) -> bool:
    spec = service.spec
    if service.pending_delete or service.retiring.pruned or is_stopped(spec) or is_scaled_to_zero(spec):
        return False
    return not (spec.HasField("schedule") or spec.task.one_off or is_standalone(service))


def first_users(view: View, volume: str) -> list[Service]:
    """Return those users of the volume that do not have to start after another one."""
    users = users_of(view, volume)
    return [service for service in users if not _starts_after_any(view, service, users)]


def begins_shared(view: View, volume: str) -> bool:
    """Say whether a volume that gets its first copy now is a shared one. A leader of 0.6 would not know that mark."""
    return cluster_version(view.cluster) >= Release(0, 7) and len(first_users(view, volume)) > 1


def is_declared_shared(view: View, volume: str) -> bool:
    """Say whether the volume stands for a folder with `x-files: cluster`, which even one service's replicas share."""
    mounts = (mount for user in users_of(view, volume) for mount in user.spec.task.container.mounts)
    return any(mount.is_shared and mount.source == volume for mount in mounts)


def makers(view: View, volume: str) -> list[Service]:
    """Return the services that are to be placed first, so that the others find all copies of the volume."""
    first = first_users(view, volume)
    return list(filter(is_kept_apart, first)) or first


def is_kept_apart(service: Service) -> bool:
    """Say whether the spec wants the service's tasks on several nodes, so that they cannot share a volume."""
    spec = service.spec
    if is_on_every_node(spec) or spec.recreations:
        return True
    if has_one_task(spec):
        return False
    count = max(spec.replicated.replicas, spec.replicated_job.max_concurrent)
    if 0 < spec.task.placement.max_replicas < count:
        return True
    if any(port.publish_mode == PortConfig.PUBLISH_MODE_HOST and port.published_port for port in spec.endpoint.ports):
        return True
    return any(rule.anti and rule.matches(any_task(service)) for rule in _affinities(service))


def is_kept_together(service: Service) -> bool:
    """Say whether an affinity puts all of the service's tasks on one node."""
    return _needs_company_of(service, service)


def _starts_after_any(view: View, service: Service, users: list[Service]) -> bool:
    others = [other for other in users if other.id != service.id]
    partner = shared_service(service.spec.task)
    if any(name_of(other) == partner or _needs_company_of(service, other) for other in others):
        return True
    # A service starts after each dependency, and so after any user that waits for no more than that dependency does.
    for need in _all_needs(view, service):
        met_before = _all_needs(view, view.services[need.service_id])
        if any(_needs(view, other) <= met_before for other in others):
            return True
    return False


def _needs(view: View, service: Service) -> set[_Need]:
    named = ((view.referred_to(SERVICE, need.service), need.condition) for need in service.spec.depends_on)
    return {_Need(needed.id, condition) for needed, condition in named if needed is not None}


def _all_needs(view: View, service: Service) -> set[_Need]:
    return reachable(_needs(view, service), lambda need: _needs(view, view.services[need.service_id]))


def _needs_company_of(service: Service, other: Service) -> bool:
    return any(not (rule.anti or rule.soft) and rule.matches(any_task(other)) for rule in _affinities(service))


def _affinities(service: Service) -> Iterator[Rule]:
    for affinity in service.spec.task.placement.affinities:
        with suppress(AffinityError):  # the scheduler reports it
            yield parse_affinity(affinity)


def any_task(service: Service) -> Task:
    """Return a task that stands for all of the service's."""
    spec = service.spec
    return Task(service_id=service.id, service_annotations=spec.annotations, spec=spec.task, slot=ANY_SLOT)
