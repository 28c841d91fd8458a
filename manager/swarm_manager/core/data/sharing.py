"""Decides whether the replicas of a service have one copy of a volume or folder, or separate ones.

One name is one set of files, as under docker compose, so the replicas run on the node of its only copy. They get
separate copies if the spec asks for that. They also do if one copy cannot work. A deploy refuses such a spec
(`core/mounts/shared_copies.py`), but a rollback, a restore or an earlier release may have brought it.

Example: three replicas of `web` mount `uploads`, and run on one node. With `x-per-replica: true`, each has its own.
"""

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum, auto

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._known_databases import is_known_database
from swarm_api.spec._mount_kinds import MountKind, kind_of, of_kind, writable
from swarm_api.spec.affinities import AffinityError, Rule, parse_affinity
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.states import is_folder
from swarm_api.types_pb2 import PATH_KIND_SHARED, Mount, PortConfig

from swarm_manager.core.data.claims import slots_of
from swarm_manager.core.data.copies import Copy, copies_of, is_abandoned, records_of
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.snapshot import View

#: A slot that no task has: a pattern that matches it means all tasks of the service, not a single one.
ANY_SLOT = 10**9
#: Stands for the key on all mounts of a service, since Docker's clients have no other way to say it.
PER_REPLICA_LABEL = "swarm.per-replica"
#: The kinds that replicas can share only on one node.
ON_ONE_NODE = (MountKind.VOLUME, MountKind.PROJECT_FOLDER, MountKind.NODE_FOLDER)

_LABEL_VALUES = {"true": True, "false": False}


class Copies(Enum):
    """What the replicas of a service have of a mount."""

    ONE = auto()
    SEPARATE = auto()  #: as the spec asks
    KEPT_APART = auto()  #: separate, because a rule keeps the replicas on different nodes
    OF_DATABASES = auto()  #: separate, because two servers would destroy one copy
    SPLIT = auto()  #: separate, because they have several already


def copies_for(view: View, service: Service, mount: Mount) -> Copies:
    """Decide for a mount that the service may write. The first row that fits holds."""
    spec, stated = service.spec, per_replica(service.spec, mount)
    if stated or is_on_every_node(spec) or spec.recreations or _has_several_names(mount):
        return Copies.SEPARATE
    if kind_of(mount) is MountKind.NODE_FOLDER and is_of_0_4(view, service) and not mount.HasField("bind_any_node"):
        return Copies.SEPARATE
    if most_replicas(spec) < 2:
        return Copies.ONE
    if rule_keeping_apart(view, service):
        return Copies.KEPT_APART
    if stated is None and is_known_database(spec):
        return Copies.OF_DATABASES
    if len(own_copies(view, service, mount)) > 1:
        return Copies.SPLIT
    return Copies.SEPARATE if _follows_rule_of_0_7(view, mount) else Copies.ONE


def has_one_copy(view: View, service: Service, mount: Mount) -> bool:
    """Say whether several replicas write one copy of this mount, and so belong on one node."""
    is_written_locally = bool(writable([mount], *ON_ONE_NODE))
    return is_written_locally and most_replicas(service.spec) > 1 and copies_for(view, service, mount) is Copies.ONE


def copies_for_task(view: View, task: Task, mount: Mount) -> Copies:
    """Decide by the service's present spec: the key may be newer than the task, since it replaces none."""
    service = view.services.get(task.service_id)
    if service is None or (mount.inherited and not mount.project_folder):
        return Copies.ONE
    same_place = (other for other in service.spec.task.container.mounts if other.target == mount.target)
    present = next(same_place, mount)
    copies = copies_for(view, service, present)
    return Copies.SPLIT if copies is Copies.ONE and _has_lost_own_copy(view, task, mount) else copies


def per_replica(spec: ServiceSpec, mount: Mount) -> bool | None:
    """Return what the user has said with `x-per-replica`; None if nothing."""
    if mount.HasField("per_replica"):
        return mount.per_replica
    return _LABEL_VALUES.get(spec.annotations.labels.get(PER_REPLICA_LABEL, ""))


def most_replicas(spec: ServiceSpec) -> int:
    """Return how many slots may run at once, without another request that changes the count."""
    counts = (spec.replicated.replicas, spec.replicated.stopped_replicas, spec.replicated_job.max_concurrent)
    return max(*counts, spec.autoscale.max_replicas)


def own_copies(view: View, service: Service, mount: Mount) -> list[tuple[str, Copy]]:
    """Return the local copies that slots of the service have, each with the name of its volume or folder."""
    found = []
    for volume in records_of(view, mount):
        claimed = (copy for copy in copies_of(view, volume) if slots_of(copy, name_of(service)))
        for copy in claimed:
            is_on_file_server = is_folder(volume) and copy.path_kind == PATH_KIND_SHARED
            if not (is_on_file_server or is_abandoned(view, name_of(volume), copy)):
                found.append((name_of(volume), copy))
    return found


def rule_keeping_apart(view: View, service: Service) -> str:
    """Name what puts the service's replicas on several nodes; empty if nothing does."""
    spec = service.spec
    if 0 < spec.task.placement.max_replicas < most_replicas(spec):
        return "max_replicas_per_node"
    if any(port.publish_mode == PortConfig.PUBLISH_MODE_HOST and port.published_port for port in spec.endpoint.ports):
        return "a port in the mode host"
    if any(rule.anti and not rule.soft and rule.matches(any_task(service)) for rule in _affinities(service)):
        return "an anti-affinity to its own tasks"
    for mount in writable(spec.task.container.mounts, *ON_ONE_NODE):
        if per_replica(spec, mount) and not _has_several_names(mount):
            return f"x-per-replica at {mount.target}"
    partner = view.named(SERVICE, shared_service(spec.task))
    if partner is not None and _written_sources(spec).isdisjoint(_written_sources(partner.spec)):
        return f"the network that it shares with {name_of(partner)}"
    return ""


def _written_sources(spec: ServiceSpec) -> set[str]:
    mounts = writable(spec.task.container.mounts, *ON_ONE_NODE)
    return {mount.source or mount.project_folder for mount in mounts if not _has_several_names(mount)}


def _has_several_names(mount: Mount) -> bool:
    return ".Task." in mount.source or ".Node." in mount.source


def _has_lost_own_copy(view: View, task: Task, mount: Mount) -> bool:
    """Say whether the task heals a slot whose separate copy was given up. It must not join another slot's."""
    service = task.service_annotations.name
    for volume in records_of(view, mount) if task.replaces else ():
        lost = [slots for copy in volume.displaced if task.slot in (slots := slots_of(copy, service))]
        present = [slots for copy in volume.data if (slots := slots_of(copy, service))]
        if any(slots.isdisjoint(others) for slots in lost for others in present):
            return True
    return False


def _follows_rule_of_0_7(view: View, mount: Mount) -> bool:
    """Until `finalize` nobody can write the key, so the replicas of a volume's only service stay separate."""
    if cluster_version(view.cluster) >= Release(0, 8) or mount.is_shared or mount.project_folder:
        return False
    if any(volume.is_shared for volume in records_of(view, mount)):
        return False
    return len(users_of(view, mount.source)) < 2


def _volume_names(spec: TaskSpec) -> list[str]:
    return [mount.source for mount in of_kind(spec.container.mounts, MountKind.VOLUME)]


_by_volume = Lookup(SERVICE, lambda service: _volume_names(service.spec.task))


def new_volumes(view: View, spec: TaskSpec) -> list[str]:
    """Name the spec's local volumes that have no copy yet, or only abandoned ones, as an interrupted plan leaves."""
    return [name for name in _volume_names(spec) if _is_new(view, name)]


def _is_new(view: View, volume: str) -> bool:
    return all(is_abandoned(view, volume, copy) for copy in copies_of(view, view.named(VOLUME, volume)))


def users_of(view: View, volume: str) -> list[Service]:
    """Return the services that mount the volume, and are not on their way out."""
    users = _by_volume.find(view, volume)
    staying = (user for user in users if not (user.pending_delete or user.retiring.pruned or user.spec.task.one_off))
    return sorted(staying, key=name_of)


def has_writer(view: View, volume: str) -> bool:
    """Say whether any service may write the volume."""
    return any(volume in _written_sources(user.spec) for user in users_of(view, volume))


def _affinities(service: Service) -> Iterator[Rule]:
    for affinity in service.spec.task.placement.affinities:
        with suppress(AffinityError):  # the scheduler reports it
            yield parse_affinity(affinity)


def any_task(service: Service) -> Task:
    """Return a task that stands for all of the service's."""
    spec = service.spec
    return Task(service_id=service.id, service_annotations=spec.annotations, spec=spec.task, slot=ANY_SLOT)
