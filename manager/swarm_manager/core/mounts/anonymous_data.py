"""Finds the changes after which a service no longer sees the data of its anonymous volumes."""

from collections.abc import Collection, Iterable, Iterator

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ContainerSpec

from swarm_manager.core.data.inherited_mounts import kept_for, mount_over
from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View


def covered_volumes(view: View, old: ContainerSpec, service: Service) -> Iterator[str]:
    """Yield a sentence for each anonymous volume at whose path the service begins to mount something else."""
    for volume in kept_for(view, service):
        target = volume.anonymous.target
        mount = mount_over(service.spec.task.container, target)
        if mount is None or mount.source == name_of(volume) or mount_over(old, target) is not None:
            continue
        if mount.source or service.id in view.services:  # the tmpfs of a removed service is not remembered
            yield (
                f"At {target}, service {name_of(service)} gets {mount.source or 'a tmpfs'} in place of its data in the "
                f"anonymous volume {name_of(volume)}."
            )


def note_orphaned_volumes(
    view: View, stack: str, services: Collection[Service], kept: Iterable[str], findings: Findings
) -> None:
    """Name the anonymous volumes of services that a stack's file lacks, if it has new ones: it may be a rename.

    Only the nodes know what a new service's image declares, so another image than the old one gets just a warning.
    """
    new = [service for service in services if view.named(SERVICE, name_of(service)) is None]
    new = [service for service in new if not kept_for(view, service)]
    if not new:
        return
    staying = {*kept, *map(name_of, services)}
    mounted = {mount.source for service in services for mount in service.spec.task.container.mounts}
    for volume in members_of(view, VOLUME, stack):
        origin = volume.anonymous
        if not origin.heir or origin.service in staying or name_of(volume) in mounted:
            continue
        old = view.named(SERVICE, origin.service)
        is_rename = old is not None and any(_image_of(service) == _image_of(old) for service in new)
        (findings.objections if is_rename else findings.warnings).append(
            f"No new service gets the data that {origin.service} had at {origin.target}, in the anonymous volume "
            f"{name_of(volume)}; to keep using them, mount that as an external volume."
        )


def _image_of(service: Service) -> str:
    """Return the image without its tag; empty for one that was built, and so is named after its service."""
    repository = service.spec.task.container.image.partition("@")[0].rpartition("/")[2].partition(":")[0]
    return "" if repository.replace("-", "_") == name_of(service).replace("-", "_") else repository
