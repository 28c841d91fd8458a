"""Why a service cannot be autoscaled at all. Data may appear long after its deploy, so each decision asks again."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._mount_kinds import MountKind, kind_of, writable
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.networks import shared_service
from swarm_api.spec.written_data import describe_data
from swarm_api.types_pb2 import Mount

from swarm_manager.core.autoscale.rules import TOLERANCE
from swarm_manager.core.data.claims import services_of, slots_of
from swarm_manager.core.data.copies import Copy, folder_copies_by_age, records_of
from swarm_manager.core.data.folders import holds_slots, recorded_nodes
from swarm_manager.core.data.inherited_mounts import kept_for, mount_over
from swarm_manager.core.data.sharing import Copies, copies_for
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.state.snapshot import View


def why_fixed(view: View, service: Service) -> str:
    """Return why only a user may change the service's count, as a clause about it; empty if nothing says so."""
    if data := next(_local_data(view, service), ""):
        return f"it keeps data in {data}, which stay on one node and would be left behind when replicas go"
    has_sidecars = any(not view.services[key].pending_delete for key in sidecars_of(view, service))
    if has_sidecars or shared_service(service.spec.task):
        return "it shares its network with another service, whose tasks are in pairs with its own"
    return ""


def cores_below_target(view: View, service: Service) -> float | None:
    """Return the cores of the largest node, if not even they would make the service grow."""
    most = max((node.description.resources.nano_cpus for node in view.nodes.values()), default=0)
    return most / 1e9 if 0 < most <= service.spec.autoscale.nano_cpus * (1 + TOLERANCE) else None


def _local_data(view: View, service: Service) -> Iterator[str]:
    container = service.spec.task.container
    for mount in (mount for mount in container.mounts if not _is_shared_by_all(view, service, mount)):
        if kind_of(mount) is MountKind.VOLUME:
            yield describe_data(mount.source)
        elif mount.project_folder and folder_copies_by_age(view, mount.project_folder):
            yield describe_data(mount.target)
        elif writable([mount], MountKind.NODE_FOLDER):
            copies = (copy for folder in records_of(view, mount) for copy in folder.data)
            if any(_has_data_of(copy, name_of(service)) for copy in copies):
                yield describe_data(mount.source)
    for volume in kept_for(view, service):
        if mount_over(container, volume.anonymous.target) is None:
            yield f"an anonymous volume at {volume.anonymous.target}"


def _is_shared_by_all(view: View, service: Service, mount: Mount) -> bool:
    """Say whether each new replica finds the one copy, so that none is left behind when it goes."""
    if cluster_version(view.cluster) < Release(0, 8) or copies_for(view, service, mount) is not Copies.ONE:
        return False
    if kind_of(mount) is MountKind.NODE_FOLDER:
        return len(recorded_nodes(view, data_folder(mount), name_of(service))) == 1
    return True


def _has_data_of(copy: Copy, service: str) -> bool:
    """A folder that the service only found, or that lies on a file server, leaves its replicas free."""
    is_written = copy.is_written and service in services_of(copy)
    return holds_slots(copy) and (is_written or bool(slots_of(copy, service)))
