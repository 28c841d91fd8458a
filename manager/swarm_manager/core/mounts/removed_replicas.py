"""Finds the data that only those replicas have which a lower number removes."""

from collections.abc import Iterator

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.spec.host_paths import data_folder
from swarm_api.states import is_folder, is_wanted

from swarm_manager.core.data.claims import slots_of
from swarm_manager.core.data.copies import holds_data, place_of, records_of
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.state.snapshot import View


def removed_replica_warnings(view: View, service: Service, replicas_before: int) -> Iterator[str]:
    """Yield a sentence for each volume or folder of which the service loses sight of a copy. It has its new spec."""
    name, replicas = name_of(service), service.spec.replicated.replicas
    if service.pending_delete or not 0 < replicas < replicas_before:  # a stopped service is to give no answers
        return
    nodes_by_slot = {task.slot: task.node_id for task in view.tasks_of_service(service.id).values() if is_wanted(task)}
    slots = sorted(nodes_by_slot or range(1, replicas_before + 1))
    staying, leaving = set(slots[:replicas]), set(slots[replicas:])
    staying_nodes = {nodes_by_slot.get(slot) for slot in staying}
    for volume in _written(view, service):
        places = []
        for copy in filter(holds_data, volume.data):
            writers = slots_of(copy, name)
            is_seen = writers & staying or (is_folder(volume) and copy.node_id in staying_nodes)
            if writers & leaving and not is_seen:
                places.append(place_of(view, copy))
        if places:
            yield (
                f"The remaining replicas of {name} do not see what the removed ones wrote to {name_of(volume)} on "
                f"{', '.join(sorted(places))}. Those files are kept, and return when you scale to {replicas_before}."
            )


def _written(view: View, service: Service) -> Iterator[Volume]:
    for mount in service.spec.task.container.mounts:
        if mount.read_only:
            continue
        if kind_of(mount) is MountKind.VOLUME:
            yield from records_of(view, mount)
        elif (folder := view.named(VOLUME, data_folder(mount))) is not None:
            yield folder
    yield from kept_for(view, service)
