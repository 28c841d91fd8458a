"""What a rollback, or a restart after an automatic one, starts that its user may not expect."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec._mount_kinds import MountKind, of_kind

from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back
from swarm_manager.core.state.snapshot import View


def own_volumes(service: Service) -> set[str]:
    """Return the names of the service's volumes that a node would make empty if it lacked them."""
    mounts = () if service.pending_delete else service.spec.task.container.mounts
    return {mount.source for mount in of_kind(mounts, MountKind.VOLUME) if not mount.volume_driver_opts}


def released_dependents(before: View, after: View, service: Service) -> Iterator[Service]:
    """Yield the services whose new release has waited for this one's, and starts now because this one is restarted."""
    old = before.services.get(service.id)
    if old is None or old.restart_asked_at == service.restart_asked_at:
        return
    for dependent_id in before.dependents.get(name_of(service), ()):
        dependent = after.services[dependent_id]
        if any(taken_back(before, before.services[dependent_id])) and not any(taken_back(after, dependent)):
            yield dependent
