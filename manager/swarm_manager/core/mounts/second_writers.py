"""Finds a renamed service that would start while it still runs under its old name, on the same data."""

from collections.abc import Iterable, Iterator

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec._mount_kinds import NODE_PATHS, MountKind, writable
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.spec.stack_parts import orphans_of, way_to_prune
from swarm_api.spec.written_data import describe_data
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_wanted

from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.retiring import retiring_services
from swarm_manager.core.state.snapshot import View


def second_writers(view: View, request: DeployStackRequest, members: Iterable[Service]) -> Iterator[str]:
    """Yield a sentence for each new service that writes the data of a running orphan, at the same path."""
    if request.prune:
        return
    heirs = {key for service in retiring_services(view) for key in service.retiring.data_heirs}  # they may start yet
    running = {
        written: name_of(orphan)
        for orphan in orphans_of(request, members)
        if orphan.id in heirs
        or any(is_wanted(task) and is_live(task) for task in view.tasks_of_service(orphan.id).values())
        for written in _written(orphan.spec)
    }
    pruning = way_to_prune(request, "--remove-orphans (--prune in 'stack deploy')")
    for spec in request.services:
        known = view.named(SERVICE, spec.annotations.name)
        if known is None or known.retiring.pruned:
            for data, target in sorted(running.keys() & _written(spec)):
                yield (
                    f"The new service {spec.annotations.name} and {running[data, target]}, which is no longer in the "
                    f"file, would both write {describe_data(data)}; {pruning} removes the old one first."
                )


def _written(spec: ServiceSpec) -> set[tuple[str, str]]:
    """Return the volumes and folders with their targets, except those that are named after the service."""
    return {
        (data_folder(mount) or mount.source, canonical(mount.target))
        for mount in writable(spec.task.container.mounts, MountKind.VOLUME, *NODE_PATHS)
        if ".Service." not in mount.source
    }
