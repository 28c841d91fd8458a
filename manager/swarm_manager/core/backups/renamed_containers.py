"""A container that is renamed keeps its data and their backups, whose records know it by its name."""

from collections.abc import Iterator

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.states import is_folder

from swarm_manager.core.backups.policies import series_named
from swarm_manager.core.data.claims import (
    Claim,
    claims_on,
    drop_claims,
    set_claims,
)
from swarm_manager.core.data.copies import records_of
from swarm_manager.core.data.inherited_mounts import kept_for
from swarm_manager.core.data.mounts import machine_paths
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def renamed_records(view: View, container: Service, new_name: str) -> Iterator[Volume | BackupSeries]:
    """Yield the records that change when the container gets this name."""
    old_name = name_of(container)
    mounted = (volume for mount in container.spec.task.container.mounts for volume in records_of(view, mount))
    sockets = filter(None, (view.named(VOLUME, path) for path in machine_paths(container.spec.task)))
    for known in {volume.id: volume for volume in (*mounted, *sockets, *kept_for(view, container))}.values():
        volume = copy_of(known)
        if volume.anonymous.service == old_name:
            volume.anonymous.service = new_name
        for copy in volume.data:
            _rename_claim(copy, Claim(old_name, 1), Claim(new_name, 1))
        for copy in list(volume.data) if is_folder(volume) else ():
            # The container keeps its own places, and gets none of an earlier one that had its new name.
            drop_claims(volume, copy, lambda claim: claim == Claim(new_name))
            _rename_claim(copy, Claim(old_name), Claim(new_name))
        if volume != known:
            yield volume
        for series in map(copy_of, series_named(view, name_of(volume))):
            if series.spec.owner == old_name != name_of(volume):
                series.spec.owner = new_name
                yield series


def _rename_claim(copy: Volume.NodeData, old: Claim, new: Claim) -> None:
    set_claims(copy, [new if claim == old else claim for claim in claims_on(copy)])
