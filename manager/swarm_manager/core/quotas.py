"""The limit of the state and the quotas of namespaces: what is used, and what a change would add.

The limit of the state is the quota of the empty namespace, which holds everything.
"""

import heapq
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from swarm_api.defaults import MAX_STATE_BYTES
from swarm_api.kinds import VOLUME, Stored, name_of
from swarm_api.namespaces import is_in, namespace_of
from swarm_api.objects_pb2 import Cluster, Service, Stack, Volume
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.written_data import written_data
from swarm_api.specs_pb2 import NamespaceQuota, ServiceSpec, VolumeSpec
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import Annotations

from swarm_manager.core.state.footprints import (
    NO_FOOTPRINT,
    OVERHEAD_BYTES,
    Usage,
    charged_name,
    footprint_of,
    runs_at_once,
    service_bytes,
    slots_of,
    weight_of,
)
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

WARNING_PERCENT = 80
#: The peak may be this many times a limit of the state. The services of a stack count twice in it.
PEAK_FACTOR = 3
_NAMED_NAMESPACES = 3


@dataclass(frozen=True, slots=True)
class Growth:
    """What a change adds to one limited amount."""

    namespace: str
    measure: str  # a field of `Usage`
    used: int
    added: int
    limit: int

    @property
    def fits(self) -> bool:
        """Whether the amount stays within its limit."""
        return self.used + self.added <= self.limit


class _Demand(NamedTuple):
    """What a user has asked for with a service."""

    weight: int
    tasks: int


def state_limit(view: View) -> int:
    """Return the limit of the state in bytes."""
    return (view.cluster or Cluster()).spec.max_state_bytes or MAX_STATE_BYTES


def quotas_of(view: View) -> Sequence[NamespaceQuota]:
    """Return the quotas of all namespaces that have one."""
    return (view.cluster or Cluster()).spec.namespace_quotas


def usage_of(view: View, namespace: str = "") -> Usage:
    """Return what a namespace uses, by default the whole cluster."""
    return view.footprints.get(namespace, NO_FOOTPRINT).with_nodes(len(view.nodes))


def default_memory_limit(view: View, spec: ServiceSpec, name: str) -> int:
    """Return the default of the name's narrowest namespace that has one, raised to the spec's reservation; else 0."""
    quotas = [quota for quota in quotas_of(view) if quota.default_memory_bytes and is_in(quota.namespace, name)]
    if not quotas:
        return 0
    narrowest = max(quotas, key=lambda quota: len(quota.namespace))
    return max(narrowest.default_memory_bytes, spec.task.resources.reservations.memory_bytes)


def growths(view: View, old: Sequence[Stored], new: Sequence[Stored]) -> Iterator[Growth]:
    """Yield the limited amounts that grow when the new objects replace the old ones.

    The state may grow beyond a limit by what the managers record of a change that asks for nothing more.
    """
    new = [_with_replaced_spec(view, obj) for obj in new]
    new = [*new, *_coming_records(view, new)]
    names = set(map(charged_name, new))
    for quota in (*quotas_of(view), NamespaceQuota(max_state_bytes=state_limit(view))):
        if not any(is_in(quota.namespace, name) for name in names):
            continue
        before = [obj for obj in old if is_in(quota.namespace, charged_name(obj))]
        after = [obj for obj in new if is_in(quota.namespace, charged_name(obj))]
        used = usage_of(view, quota.namespace)
        added = _total(view, after).plus(_total(view, before).times(-1))
        for measure, limit in _limits(quota).items():
            growth = Growth(quota.namespace, measure, getattr(used, measure), getattr(added, measure), limit)
            if growth.added <= 0:
                continue
            if growth.fits or _is_asked_for(view, measure, before, after):
                yield growth


def about_state_size(view: View) -> Iterator[str]:
    """Yield the warning about a state that is near or above its limit."""
    used, limit = usage_of(view).state_bytes, state_limit(view)
    if used * 100 < limit * WARNING_PERCENT:
        return
    sizes = ((usage_of(view, name).state_bytes, name) for name in view.footprints if name == namespace_of(name) != "")
    largest = [f"{size(taken)} in namespace {name}" for taken, name in heapq.nlargest(_NAMED_NAMESPACES, sizes)]
    where = f" ({', '.join(largest)})" if largest else ""
    yield (
        f"The state takes {size(used)}{where}, and nothing can be added beyond {size(limit)}: remove or scale "
        "down what is not needed or, if the managers have the memory, have an admin run 'swarm-cli cluster update "
        f"--max-state-size {size_argument(2 * used)}'."
    )


def size_argument(size_bytes: int) -> str:
    """Return the size as the value of a flag, rounded up to whole MiB."""
    return f"{-(-size_bytes // 2**20)}m"


def _limits(quota: NamespaceQuota) -> dict[str, int]:
    """Return the limits that the quota sets, by field of `Usage`."""
    limits = {
        "services": quota.max_services,
        "replicas": quota.max_replicas,
        "memory_bytes": quota.max_memory_bytes,
        "state_bytes": quota.max_state_bytes,
        "peak_bytes": PEAK_FACTOR * quota.max_state_bytes,
    }
    limits = {measure: limit for measure, limit in limits.items() if limit}
    if quota.max_memory_bytes:
        limits["unlimited_replicas"] = 0
    return limits


def _total(view: View, objects: Sequence[Stored]) -> Usage:
    total = NO_FOOTPRINT
    for obj in objects:
        total = total.plus(footprint_of(obj))
    return total.with_nodes(len(view.nodes))


def _with_replaced_spec(view: View, obj: Stored) -> Stored:
    """Return a changed service with its present spec in the history, where the commit will put it."""
    if not isinstance(obj, Service):
        return obj
    present = view.services.get(obj.id)
    if present is None or present.spec == obj.spec:
        return obj
    committed = copy_of(obj)
    committed.history.add(spec=present.spec)
    return committed


def _coming_records(view: View, objects: Sequence[Stored]) -> list[Volume]:
    """Return a stand-in for each record of a volume or folder that the planner will add for new mounts.

    Records outlive their mounts, so a spec that keeps its size can still add to the state with each deploy.
    """
    users: dict[str, str] = {}
    for service in (obj for obj in objects if isinstance(obj, Service)):
        present = view.services.get(service.id, Service())
        added = _recorded_data(view, service.spec) - _recorded_data(view, present.spec)
        users |= {data: name_of(service) for data in added if view.named(VOLUME, data) is None}
    # Named after the service, because a path or a template does not tell the namespace.
    return [Volume(spec=VolumeSpec(annotations=Annotations(name=user))) for user in users.values()]


def _recorded_data(view: View, spec: ServiceSpec) -> set[str]:
    """Return the spec's local volumes and, if it may have backups, the folders that it writes."""
    volumes = {mount.source for mount in spec.task.container.mounts if kind_of(mount) is MountKind.VOLUME}
    may_have_backups = bool(spec.backups) or (view.cluster or Cluster()).spec.HasField("backup")
    return volumes.union(written_data(spec.task)) if may_have_backups else volumes


def _is_asked_for(view: View, measure: str, before: Sequence[Stored], after: Sequence[Stored]) -> bool:
    """Say whether an amount grows because the user asks for more, and not by what the managers record."""
    if measure not in ("state_bytes", "peak_bytes") or _asked_bytes(view, after) > _asked_bytes(view, before):
        return True
    services = (obj for obj in after if isinstance(obj, Service))
    return measure == "peak_bytes" and any(_grows_in_any_way(view, service) for service in services)


def _grows_in_any_way(view: View, service: Service) -> bool:
    present = view.services.get(service.id)
    if present is None:
        return True
    old, new = _demand(view, present), _demand(view, service)
    return new.weight > old.weight or new.tasks > old.tasks


def _asked_bytes(view: View, objects: Sequence[Stored]) -> int:
    """Return the size of what users have asked for, without status and history."""
    total = 0
    for obj in objects:
        if isinstance(obj, Service):
            total += 0 if obj.pending_delete else service_bytes(*_demand(view, obj))
        elif isinstance(obj, Stack):
            total += len(obj.source) + obj.variables.ByteSize() + OVERHEAD_BYTES
        else:
            total += weight_of(obj.spec) + OVERHEAD_BYTES
    return total


def _demand(view: View, service: Service) -> _Demand:
    """Weigh the spec without the numbers that operating a service changes, and count its tasks."""
    spec = copy_of(service.spec)
    tasks = slots_of(spec) * runs_at_once(service)
    if is_on_every_node(spec):
        tasks *= len(view.nodes)
    spec.ClearField("mode")
    spec.task.force_update = 0
    spec.schedule.suspended = False
    for resources in (spec.task.resources.limits, spec.task.resources.reservations):
        resources.memory_bytes = 0
        resources.nano_cpus = 0
    return _Demand(weight_of(spec), tasks)
