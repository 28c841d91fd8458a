"""Decides whether replicas share a volume that has no copy yet.

The service that is placed first gets a copy for each replica, as a replicated database needs, and the others use these.
Services that wait for the same dependencies, or for none, start together. They make it a shared volume, as under docker
compose, and its record says so for good. There only replicas that are kept apart get copies of their own.

Example: `web` and `worker` mount `uploads`, so all their replicas run on one node. If `worker` also waits for `web` or
for a queue, each replica of `web` has its own copy, and `worker` gets one of them. If each waits for something that the
other does not, no spec says which is first.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Task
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
from swarm_manager.core.state.times import ns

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
    free = [service for service in users if not _joins_any(service, users)]
    needs = {service.id: _all_needs(view, service) for service in free}
    return [service for service in free if not any(fewer < needs[service.id] for fewer in needs.values())]


def first_groups(view: View, volume: str) -> list[list[Service]]:
    """Group the first users that start together. The group whose dependencies are ready first begins the volume."""
    groups: dict[frozenset[_Need], list[Service]] = {}
    for service in first_users(view, volume):
        groups.setdefault(frozenset(_all_needs(view, service)), []).append(service)
    return list(groups.values())


def begins_shared(view: View, volume: str, task: Task) -> bool:
    """Say whether a volume whose first copy the task makes is a shared one."""
    groups = (group for group in first_groups(view, volume) if any(user.id == task.service_id for user in group))
    # A service that was deployed while the task waited comes after it.
    together = [user for user in next(groups, []) if ns(user.meta.created_at) <= ns(task.meta.created_at)]
    return len(together) > 1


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


def _joins_any(service: Service, users: list[Service]) -> bool:
    """Say whether the service needs the node of another user, as a sidecar or by an affinity."""
    others = (other for other in users if other.id != service.id)
    partner = shared_service(service.spec.task)
    return any(name_of(other) == partner or _needs_company_of(service, other) for other in others)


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
