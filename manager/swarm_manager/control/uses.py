"""Which services use which networks, volumes, secrets and configs."""

from collections.abc import Iterator

from swarm_api.control_pb2 import ListUsesRequest, ListUsesResponse
from swarm_api.kinds import SERVICE, VOLUME, Stored, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.project_folders import volume_pattern
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.types_pb2 import Mount

from swarm_manager.control.permitted import sees, visible
from swarm_manager.control.references import references, route_secrets
from swarm_manager.core.allocate.allocator import joins_ingress
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import records_of
from swarm_manager.core.data.inherited_mounts import is_inherited
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.state.snapshot import View
from swarm_manager.rpc.servicers import ServicerBase


class UseRpcs(ServicerBase):
    """ListUses."""

    async def ListUses(self, _: ListUsesRequest) -> ListUsesResponse:
        """Name the services of each object, where the caller may see both."""
        view, response = await self._view(), ListUsesResponse()
        may_see = sees(view)
        for object_id, service in sorted({(used.id, service) for service, used in _uses(view) if may_see(used)}):
            response.uses[object_id].services.append(service)
        return response


def _uses(view: View) -> Iterator[tuple[str, Stored]]:
    """Yield the name of each service that the caller may see with each object that it uses."""
    services = {name_of(service): service for service in visible(view, SERVICE) if not service.pending_delete}
    for name, service in services.items():
        yield from ((name, used) for used in (*_referred_to(view, service), *_mounted(view, service)) if used)
    for volume in view.volumes.values():
        if volume.anonymous.service in services and is_inherited(view, volume):
            yield volume.anonymous.service, volume


def _referred_to(view: View, service: Service) -> Iterator[Stored | None]:
    if joins_ingress(view, service):
        yield view.ingress_network()
    for object_id in (*references(service.spec.task), *route_secrets(view, service)):
        yield view.networks.get(object_id) or view.secrets.get(object_id) or view.configs.get(object_id)


def _mounted(view: View, service: Service) -> Iterator[Volume | None]:
    mounts = service.spec.task.container.mounts
    for mount in mounts:
        yield view.named(VOLUME, mount.source if mount.type == Mount.TYPE_VOLUME else data_folder(mount))
    if any(volume_pattern(mount) != mount.source for mount in mounts):
        is_mounted = mounted_by(specs_in_use(service))
        yield from (volume for volume in view.volumes.values() if is_mounted(name_of(volume)))
        folders = (folder for mount in filter(data_folder, mounts) for folder in records_of(view, mount))
        yield from (one for one in folders if any(name_of(service) in services_of(copy) for copy in one.data))
