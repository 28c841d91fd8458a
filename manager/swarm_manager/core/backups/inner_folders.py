"""Which other data a restore of a folder replaces with it."""

from collections.abc import Iterator

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.host_paths import canonical, folder_of, is_below

from swarm_manager.core.backups.policies import series_named
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import copy_on, place_of
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View


def inner_folders(view: View, path: str, node_name: str) -> Iterator[tuple[str, Volume | Service]]:
    """Yield the folders inside this one on a node that have backups of their own, or that other services write.

    Each comes with the record or the service that tells of it.
    """
    copies = (view.named(VOLUME, path) or Volume()).data if path.startswith("/") else ()
    outer = next((copy for copy in copies if place_of(view, copy) == node_name), None)
    if outer is None:
        return
    owners = set(services_of(outer))
    for folder in view.volumes.values():
        name, copy = name_of(folder), copy_on(folder, outer.node_id)
        if copy is not None and _is_inside(name, path):
            is_written = copy.is_written or (folder.of_containers and not copy.only_found)
            has_other_writer = is_written and not owners.issuperset(services_of(copy))
            if has_other_writer or any(series.records for series in series_named(view, name)):
                yield name, folder
    for service in view.services.values():  # some mounts leave no record
        written = (folder_of(mount) for mount in service.spec.task.container.mounts if not mount.read_only)
        inner = [canonical(name) for name in written if name and _is_inside(canonical(name), path)]
        if inner and name_of(service) not in owners and _may_have_run(view, service, outer.node_id):
            yield from ((name, service) for name in inner)


def _is_inside(inner: str, outer: str) -> bool:
    return inner != outer and is_below(inner, outer)


def _may_have_run(view: View, service: Service, node_id: str) -> bool:
    """A stopped service may have no task left that tells where it ran."""
    tasks = list(filter(is_assigned, view.tasks_of_service(service.id).values()))
    if any(task.node_id == node_id for task in tasks):
        return True
    return not any(map(is_live, tasks)) and node_id in view.nodes and NodeRules(service).allow(view.nodes[node_id])
