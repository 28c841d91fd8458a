"""What objects count for the limit of the state and for quotas.

A service counts with all the tasks and revisions that its spec will cause, from the write that asks for them.  So the
planner never needs room, and reports of running tasks cost no accounting.  A task counts by itself once it has been
replaced, because it then stays next to its successor.

Rollbacks are never refused, so what they could bring back is counted beforehand, as the *peak* of the state.
"""

import operator
import zlib
from functools import lru_cache
from typing import NamedTuple

from google.protobuf.message import DecodeError, Message
from immutables import Map
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import Stored, name_of
from swarm_api.namespaces import namespaces_of
from swarm_api.naming import VERSION_SEPARATOR
from swarm_api.objects_pb2 import Config, Network, RoutePause, ScheduledRun, Secret, Service, Stack, Task, Volume
from swarm_api.specs_pb2 import ConfigSpec, CronSchedule, SecretSpec, ServiceSpec
from swarm_api.states import is_at_rest, is_folder

#: Added for each object, so that many small ones count too: each has entries in indexes, and a task gets a status.
OVERHEAD_BYTES = 1024
_LEAST_REPLICA_BYTES = 2400  # a task costs a manager time and memory, however small its spec is
_KEPT_SPECS = 12  # room for a service's spec, its previous one and a full history
_SHORT_FIELD_BYTES = 24
_FREE_SHORT_FIELDS = 128  # about those of an ordinary spec, which the overhead covers
_TEXT_BYTES = bytes(range(32, 256))


class Usage(NamedTuple):
    """Amounts of what can be limited."""

    state_bytes: int = 0
    services: int = 0
    replicas: int = 0
    memory_bytes: int = 0  # the sum of the replicas' limits
    unlimited_replicas: int = 0  # those without a memory limit, also while they are stopped
    peak_bytes: int = 0  # what rollbacks could make of `state_bytes`

    def plus(self, other: "Usage") -> "Usage":
        """Return the sums of the amounts."""
        return self if other is NO_USAGE else Usage(*map(operator.add, self, other))

    def times(self, factor: int) -> "Usage":
        """Return a multiple of the amounts."""
        return self if self is NO_USAGE else Usage(*[amount * factor for amount in self])


NO_USAGE = Usage()


class Footprint(NamedTuple):
    """The usage of some objects in a cluster of any size."""

    fixed: Usage = NO_USAGE
    per_node: Usage = NO_USAGE  # of global services and jobs

    def plus(self, other: "Footprint") -> "Footprint":
        """Return the footprint of both together."""
        return Footprint(self.fixed.plus(other.fixed), self.per_node.plus(other.per_node))

    def negated(self) -> "Footprint":
        """Return the footprint that cancels this one."""
        return Footprint(self.fixed.times(-1), self.per_node.times(-1))

    def with_nodes(self, nodes: int) -> Usage:
        """Return the usage in a cluster of this many nodes."""
        return self.fixed.plus(self.per_node.times(nodes))


NO_FOOTPRINT = Footprint()


def footprint_of(obj: Stored) -> Footprint:
    """Return what an object counts. Do not pass a task that is still wanted: it is part of its service's."""
    if isinstance(obj, Service) and not obj.pending_delete:
        return _of_service(obj)
    state_bytes = obj.ByteSize() + OVERHEAD_BYTES
    if isinstance(obj, (Task, Config, Secret, Network, Volume)):
        state_bytes += weight_of(obj.spec) - obj.spec.ByteSize()
    own = Footprint(Usage(state_bytes, peak_bytes=state_bytes))
    return own.plus(_peak_of_revisions(obj)) if isinstance(obj, Stack) else own


def weight_of(spec: Message) -> int:
    """Return the size of a spec, with a surcharge if it has many short fields, which take far more in memory.

    Walking the fields would be too slow for every commit. Each short one is serialized with a length below 32, and text
    has few such bytes, so they are counted instead.
    """
    if isinstance(spec, (ConfigSpec, SecretSpec)):  # their data may be binary
        return weight_of(spec.annotations) + len(spec.data)
    serialized = spec.SerializeToString()
    short_fields = len(serialized.translate(None, _TEXT_BYTES))
    return len(serialized) + max(0, short_fields - _FREE_SHORT_FIELDS) * _SHORT_FIELD_BYTES


def service_bytes(weight: int, tasks: int) -> int:
    """Return what a service counts with a full history and this many tasks, if its specs have this weight."""
    return _KEPT_SPECS * weight + OVERHEAD_BYTES + tasks * _replica_bytes(weight)


def _replica_bytes(weight: int) -> int:
    return max(weight + OVERHEAD_BYTES, _LEAST_REPLICA_BYTES)


def slots_of(spec: ServiceSpec) -> int:
    """Return how many tasks the spec asks for. Stopped ones keep their room, and global modes count one node."""
    if spec.HasField("replicated"):
        return spec.replicated.replicas or spec.replicated.stopped_replicas
    return spec.replicated_job.total_completions if spec.HasField("replicated_job") else 1


def runs_at_once(service: Service) -> int:
    """Count the overlapping runs of a scheduled job, with one that the planner has not recorded yet; at least 1."""
    if service.spec.schedule.concurrency != CronSchedule.CONCURRENCY_ALLOW:
        return 1
    runs = service.schedule_status.runs
    is_unrecorded = all(run.iteration != service.job_iteration.index for run in runs)
    return max(1, is_unrecorded + sum(run.outcome == ScheduledRun.OUTCOME_RUNNING for run in runs))


def charged_name(obj: Stored) -> str:
    """Return the name in whose namespaces the object counts; empty if it counts only for the cluster."""
    if isinstance(obj, Task):
        return obj.service_annotations.name
    if isinstance(obj, BackupSeries):
        return obj.spec.owner
    if isinstance(obj, Volume) and is_folder(obj):  # several namespaces may share it: the first service pays
        return next((user.partition("/")[0] for copy in obj.data for user in copy.users), "")
    if isinstance(obj, Volume) and obj.HasField("anonymous"):
        return obj.anonymous.service
    if isinstance(obj, (Service, Config, Secret, Network, Volume, Stack, StackFollow, RoutePause)):
        return name_of(obj).partition(VERSION_SEPARATOR)[0]
    return ""


def recounted(totals: Map[str, Footprint], old: Stored | None, new: Stored | None) -> Map[str, Footprint]:
    """Return the footprints by namespace, with one object in the place of another."""
    differences = {} if old is None else {charged_name(old): footprint_of(old).negated()}
    if new is not None:
        name = charged_name(new)
        differences[name] = footprint_of(new).plus(differences.get(name, NO_FOOTPRINT))
    for name, difference in differences.items():
        if difference == NO_FOOTPRINT:
            continue
        for namespace in set(namespaces_of(name)):
            total = difference.plus(totals.get(namespace, NO_FOOTPRINT))
            totals = totals.delete(namespace) if total == NO_FOOTPRINT else totals.set(namespace, total)
    return totals


def _of_service(service: Service) -> Footprint:
    spec = service.spec
    in_use = [spec, *_earlier_specs_in_use(service)]
    kept = [*in_use, *(revision.spec for revision in service.history)]
    weights = list(map(weight_of, kept))
    weight = max(weights[: len(in_use)])
    own_bytes = max(service.ByteSize() + OVERHEAD_BYTES, sum(weights), service_bytes(weight, tasks=0))
    own = Usage(own_bytes, services=1, peak_bytes=service_bytes(max(weights), tasks=0))

    slots = slots_of(spec)
    at_once = min(spec.replicated_job.max_concurrent or slots, slots)
    replicas = 0 if _is_stopped(service) else at_once
    limits = [used.task.resources.limits.memory_bytes for used in in_use]
    starts_earlier_specs = service.HasField("canary") or service.rollout.stalled
    is_limited = all(limits) if starts_earlier_specs else limits[0] > 0
    tasks = Usage(
        state_bytes=slots * _replica_bytes(weight),
        replicas=replicas,
        memory_bytes=replicas * max(limits),
        unlimited_replicas=0 if is_limited else at_once,
        # A rollback may combine the containers of one spec with the replicas of another.
        peak_bytes=max(map(slots_of, kept)) * _replica_bytes(max(weights)),
    ).times(runs_at_once(service))
    is_on_every_node = spec.WhichOneof("mode") in ("global", "global_job")
    return Footprint(own, tasks) if is_on_every_node else Footprint(own.plus(tasks))


def _earlier_specs_in_use(service: Service) -> list[ServiceSpec]:
    """Return the specs that slots keep until an update or a canary is over."""
    specs = [service.canary.stable] if service.HasField("canary") else []
    if held := {release.version for release in service.rollout.held}:
        specs.extend(revision.spec for revision in service.history if revision.version.index in held)
    return specs


def _is_stopped(service: Service) -> bool:
    spec = service.spec
    has_no_replicas = spec.HasField("replicated") and not spec.replicated.replicas
    return has_no_replicas or is_at_rest(service) or bool(getattr(spec, "global").stopped)


def _peak_of_revisions(stack: Stack) -> Footprint:
    """Return the peak of the stack's largest revision: a rollback also brings back services that were removed."""
    revisions = [_of_revision(revision.request) for revision in stack.history]
    fixed = max((revision.fixed.peak_bytes for revision in revisions), default=0)
    per_node = max((revision.per_node.peak_bytes for revision in revisions), default=0)
    return Footprint(Usage(peak_bytes=fixed), Usage(peak_bytes=per_node))


@lru_cache(maxsize=64)  # one deploy counts the same revisions several times
def _of_revision(request: bytes) -> Footprint:
    try:
        specs = DeployStackRequest.FromString(zlib.decompress(request)).services
    except (zlib.error, DecodeError):  # applying an entry must not fail
        return NO_FOOTPRINT
    total = NO_FOOTPRINT
    for spec in specs:
        total = total.plus(_of_service(Service(spec=spec)))
    return total
