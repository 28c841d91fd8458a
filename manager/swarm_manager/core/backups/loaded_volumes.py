"""The anonymous volumes that a node has made for a load, because the slot had none where its image declares one."""

from collections.abc import Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_restore_state_pb2 import LoadedVolume
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import AnonymousVolume, Task, Volume

from swarm_manager.core.backups.loaders import restore_loader
from swarm_manager.core.backups.restore_places import RestoreError, is_away
from swarm_manager.core.data.copies import copy_on, note_given_up
from swarm_manager.core.data.inherited_mounts import heir_key
from swarm_manager.core.orchestrate.slot_data.anonymous_volumes import is_well_formed, new_record
from swarm_manager.core.orchestrate.volumes.lost_copies import without_copy
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def placed_loaded_volumes(view: View, series: BackupSeries, ids: Iterator[str], now: Timestamp) -> Iterator[Volume]:
    """Yield their records, and those of the volumes whose place they take; else raise RestoreError."""
    restore = series.restore
    for loaded in restore.loaded_volumes:
        found = AnonymousVolume(name=loaded.name, target=loaded.target)
        if not is_well_formed(found) or view.named(VOLUME, loaded.name) is not None:
            raise RestoreError(f"Node {view.name_of_node(restore.node_id)} names no new volume; read its log.")
        loader = restore_loader(view, series)
        if loader is None:
            raise RestoreError(f"The service of {name_of(series)} was changed or removed; restore again.")
        yield from _displaced(view, loader.task, loaded, restore.source_node_id)
        volume = new_record(view, loader.task, found, next(ids), now)
        volume.anonymous.heir = heir_key(view.services[loader.task.service_id])
        yield volume


def _displaced(view: View, task: Task, loaded: LoadedVolume, source_node_id: str) -> Iterator[Volume]:
    """Yield the slot's former volume at that path, even one without a copy. A lost copy is given up."""
    for volume_id in sorted(view.volumes_by_heir.get(heir_key(view.services[task.service_id]), ())):
        volume = view.volumes[volume_id]
        old = copy_on(volume, source_node_id)
        is_of_other_node = not task.slot and old is None and bool(volume.data)
        if is_of_other_node or (volume.anonymous.slot, volume.anonymous.target) != (task.slot, loaded.target):
            continue
        changed = copy_of(volume)
        if old is not None and is_away(view, old):
            changed = without_copy(volume, source_node_id)
            note_given_up(view, changed, old)
        changed.anonymous.heir = ""
        yield changed
