"""Finds the data that a service has, and that its new replicas will not get."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec._mount_kinds import MountKind, writable
from swarm_api.spec.host_paths import data_folder
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.copies import holds_data, records_of
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.data.sharing import has_one_copy
from swarm_manager.core.data.volumes import slots_with_data
from swarm_manager.core.state.snapshot import View

_NOT_COPIED = "No data are copied between replicas."


def new_replica_warnings(view: View, service: Service, replicas_before: int) -> Iterator[str]:
    """Yield a sentence for each mount whose data a further replica lacks. `service` has its new spec."""
    if service.pending_delete or service.spec.replicated.replicas <= max(replicas_before, 1):
        return
    mounts = service.spec.task.container.mounts
    separate = [mount for mount in mounts if not has_one_copy(view, service, mount)]
    for mount in writable(separate, MountKind.VOLUME):
        yield from _about_volume(view, service, mount)
    for mount in writable(separate, MountKind.NODE_FOLDER, MountKind.ANY_NODE_FOLDER) if replicas_before else ():
        yield (
            f"A new replica of {name_of(service)} gets its own node's folder {data_folder(mount)}, which may be empty "
            f"unless it is on a shared file system. {_NOT_COPIED}"
        )
    yield from _about_anonymous_volumes(view, service)


def _about_volume(view: View, service: Service, mount: Mount) -> Iterator[str]:
    name = name_of(service)
    volumes = [volume for volume in records_of(view, mount) if any(map(holds_data, volume.data))]
    slots = {slot for volume in volumes for slot in slots_with_data(view, name, volume)}
    if 0 < len(slots) < service.spec.replicated.replicas:
        yield f"A new replica of {name} gets an empty volume {mount.source} of its own. {_NOT_COPIED}"


def _about_anonymous_volumes(view: View, service: Service) -> Iterator[str]:
    slots_by_target: dict[str, set[int]] = {}
    for volume in kept_for(view, service):
        slots_by_target.setdefault(volume.anonymous.target, set()).add(volume.anonymous.slot)
    for target, slots in sorted(slots_by_target.items()):
        if len(slots) < service.spec.replicated.replicas:
            yield f"A new replica of {name_of(service)} gets an empty volume at {target}. {_NOT_COPIED}"
