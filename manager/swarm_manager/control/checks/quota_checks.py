"""Refuses a write that would exceed the limit of the state or a quota, and gives services their default memory limit.

Only what users deploy is judged.  Nodes, users, certificates, backups and settings count for the state but are always
written, so a full cluster can still be operated.
"""

from google.protobuf.message import Message
from swarm_api.control_pb2 import CreateVolumeResponse, DeployStackResponse, RemoveStackResponse, UpdateServiceResponse
from swarm_api.kinds import (
    CONFIG,
    KINDS,
    NETWORK,
    ROUTE_PAUSE,
    SECRET,
    SERVICE,
    STACK,
    STACK_FOLLOW,
    VOLUME,
    Stored,
    name_of,
)
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_standalone
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.container_names import end_of_recreate, final_name, project_of
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.quotas import PEAK_FACTOR, Growth, default_memory_limit, growths, size_argument
from swarm_manager.core.state.footprints import footprint_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import first_few

_JUDGED = frozenset(kind.number for kind in (SERVICE, STACK, STACK_FOLLOW, ROUTE_PAUSE, CONFIG, SECRET, NETWORK))
#: By field of `Usage`: what people call it, and the flag that sets its limit.
_WORDS = {
    "services": ("services", "--max-services"),
    "replicas": ("replicas", "--max-replicas"),
    "memory_bytes": ("in memory limits", "--max-memory"),
    "state_bytes": ("of state", "--max-state-size"),
}
_ABOUT_COMPOSE = (
    "Compose asks for one container at a time, so see 'docker compose ps -a' for others that it has left stopped; "
    "'swarm-cli up' is judged as a whole"
)


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Record how much of the remaining room the write takes, or raise RefusedError. A rollback gets a warning."""
    old, new = _judged_objects(view, changes, reply)
    if not new or isinstance(reply, RemoveStackResponse):  # its notes are smaller than the services that go
        return
    services = [obj for obj in new if isinstance(obj, Service)]
    for service in services:
        _note_default_memory(view, service)
        _refuse_doomed_recreate(view, service)
    excesses = []
    for growth in growths(view, old, new):
        if growth.fits:
            changes.share_of_room = max(changes.share_of_room, growth.added / (growth.limit - growth.used))
        else:
            excesses.append(growth)
    if not excesses:
        return
    if changes.is_rollback and isinstance(reply, DeployStackResponse | UpdateServiceResponse):
        if amounts := _amounts_to_name(excesses):
            reply.warnings.append(f"{_excess(amounts, 'will')}; a rollback may exceed that.")
        return
    raise _refusal(excesses, services)


def take_default_memory(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    """Give a spec without a memory limit that of its namespace. A new default alone replaces no task."""
    default_bytes = default_memory_limit(view, spec, final_name(spec))
    if spec.task.resources.limits.memory_bytes or not default_bytes:
        return
    if existing is not None and _keeps_memory_limit(existing, spec):
        default_bytes = existing.spec.task.resources.limits.memory_bytes
    if default_bytes:
        spec.task.resources.limits.memory_bytes = default_bytes


def _keeps_memory_limit(service: Service, spec: ServiceSpec) -> bool:
    """Say whether the service has no limit of its own, and the spec leaves its containers as they are."""
    limit_bytes = service.spec.task.resources.limits.memory_bytes
    if limit_bytes not in (0, service.default_memory_bytes):
        return False
    kept = copy_of(spec)
    kept.task.force_update = service.spec.task.force_update
    if limit_bytes:
        kept.task.resources.limits.memory_bytes = limit_bytes
    return is_standalone(service) or not is_replacing(service.spec, kept)


def _note_default_memory(view: View, service: Service) -> None:
    default_bytes = default_memory_limit(view, service.spec, final_name(service.spec))
    if default_bytes and default_bytes == service.spec.task.resources.limits.memory_bytes:
        service.default_memory_bytes = default_bytes


def _refuse_doomed_recreate(view: View, service: Service) -> None:
    """Compose removes the old container before it starts the new one, so a refusal of that start would leave none."""
    if (end := end_of_recreate(view, service)) is None:
        return
    without_old, started = end
    if excesses := [growth for growth in growths(without_old, [], [started]) if not growth.fits]:
        raise _refusal(excesses, [started])


def _judged_objects(view: View, changes: ChangeSetBuilder, reply: Message) -> tuple[list[Stored], list[Stored]]:
    """Return the objects before and after the write. Records of volumes pass when a restore or a move writes them."""
    kinds = {VOLUME.number} if isinstance(reply, CreateVolumeResponse) else _JUDGED
    judged = [change for change in changes.change_set.changes if change.kind in kinds]
    old = [obj for change in judged if (obj := view.get(change.kind, change.id)) is not None]
    new = [getattr(change.object, KINDS[change.kind].noun) for change in judged if not change.delete]
    return old, new


def _foremost(excesses: list[Growth]) -> Growth:
    return min(excesses, key=lambda growth: growth.measure == "peak_bytes")  # the others are easier to act on


def _amounts_to_name(excesses: list[Growth]) -> list[Growth]:
    namespace = _foremost(excesses).namespace
    return [growth for growth in excesses if growth.namespace == namespace and growth.measure in _WORDS]


def _refusal(excesses: list[Growth], services: list[Service]) -> RefusedError:
    foremost = _foremost(excesses)
    if foremost.measure == "peak_bytes":
        return _too_much_to_roll_back(foremost)
    amounts = _amounts_to_name(excesses)
    if not amounts:
        return _without_memory_limit(foremost.namespace, services)
    return _too_much(amounts, is_from_compose=any(project_of(service.spec.task) for service in services))


def _excess(amounts: list[Growth], verb: str) -> str:
    parts = []
    for growth in amounts:
        numbers = (growth.used + growth.added, growth.added, growth.limit)
        total, added, limit = map(size, numbers) if growth.measure.endswith("_bytes") else map(str, numbers)
        parts.append(f"{total} {_WORDS[growth.measure][0]} ({added} more, at most {limit})")
    if namespace := amounts[0].namespace:
        return f"Namespace {namespace} {verb} be over its quota with {' and '.join(parts)}"
    return f"The cluster {verb} be over its limit with {parts[0]}"


def _too_much(amounts: list[Growth], *, is_from_compose: bool) -> RefusedError:
    flags = []
    for growth in amounts:
        total = growth.used + growth.added
        if growth.measure == "state_bytes":  # it also grows by itself, so a limit that just fits would not last
            total += total // 2
        value = size_argument(total) if growth.measure.endswith("_bytes") else total
        flags.append(f"{_WORDS[growth.measure][1]} {value}")
    namespace = amounts[0].namespace
    if namespace:
        flags.append(f"--namespace {namespace}")
    condition = "" if namespace else ", if the managers have the memory"
    aftermath = f". {_ABOUT_COMPOSE}" if is_from_compose else ""
    return RefusedError(
        _excess(amounts, "would"),
        Remedy(
            action="Ask for less, remove something, or have an admin raise the limit.",
            cli=f"ask for less, remove something, or ask an admin: 'swarm-cli cluster update {' '.join(flags)}' "
            f"allows it{condition}{aftermath}",
            rpc="UpdateCluster",
        ),
    )


def _too_much_to_roll_back(peak: Growth) -> RefusedError:
    total = peak.used + peak.added
    whose = f"namespace {peak.namespace}" if peak.namespace else "the cluster"
    flags = f"--max-state-size {size_argument(2 * total // PEAK_FACTOR)}"
    if peak.namespace:
        flags += f" --namespace {peak.namespace}"
    return RefusedError(
        f"Rollbacks could then take the state of {whose} to {size(total)}, over {PEAK_FACTOR} times its limit",
        Remedy(
            action="Remove services or stacks that were much larger before, or have an admin raise the limit.",
            cli="remove services or stacks that were much larger before, or ask an admin: "
            f"'swarm-cli cluster update {flags}' allows it",
            rpc="UpdateCluster",
        ),
    )


def _without_memory_limit(namespace: str, services: list[Service]) -> RefusedError:
    members = (service for service in services if is_in(namespace, name_of(service)))
    names = [name_of(service) for service in members if footprint_of(service).with_nodes(1).unlimited_replicas]
    return RefusedError(
        f"Namespace {namespace} has a memory quota, so new replicas of {first_few(names)} need a memory limit",
        Remedy(
            action="Set a memory limit.",
            cli="set mem_limit in the compose file, --limit-memory for a service, or --memory for a container",
        ),
    )
