"""The other data that a service writes, such as a database's log. A load changes them together with the dumped ones."""

from collections.abc import Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.spec.host_paths import is_below
from swarm_api.states import has_options

from swarm_manager.core.backups.loaders import Loader, loader_of
from swarm_manager.core.backups.restore_places import is_away
from swarm_manager.core.data.copies import copy_on, holds_data, place_of
from swarm_manager.core.data.volume_work import Work, why_held
from swarm_manager.core.orchestrate.volumes.lost_copies import restored
from swarm_manager.core.state.snapshot import View


def companions_of(view: View, loader: Loader, names: set[str]) -> Iterator[str]:
    """Yield the data besides these of which the loader gets a copy. It only reads what other nodes may share."""
    with_options = {mount.source for mount in loader.task.spec.container.mounts if mount.volume_driver_opts}
    for name in sorted(loader.written - names - with_options):
        volume = view.named(VOLUME, name) or Volume()
        is_own = not name.startswith("/") or copy_on(volume, loader.task.node_id) is not None
        if is_own and not has_options(volume) and not any(is_below(other, name) for other in names):
            yield name


def note_companions(view: View, group: Sequence[BackupSeries], series: BackupSeries) -> None:
    """Let the restore of one series of the group hold its companions."""
    restore = series.restore
    if restore.is_isolated and (loader := loader_of(view, series, restore.node_id)):
        restore.companions[:] = companions_of(view, loader, {other.restore.volume for other in group})


def awaited_companion(view: View, group: Sequence[BackupSeries]) -> str:
    """Say why a loader of the group cannot have its other data yet; empty if all can."""
    names = {series.restore.volume for series in group}
    for series in (series for series in group if series.restore.is_isolated):
        restore = series.restore
        loader = loader_of(view, series, restore.node_id)
        others = sorted(loader.written - names) if loader else []
        for volume in filter(None, (view.named(VOLUME, name) for name in others)):
            name, old = name_of(volume), copy_on(volume, restore.source_node_id)
            if old is not None and holds_data(old) and is_away(view, old):
                give_up = f"swarm-cli volume rm --force --node {place_of(view, old)} {name}"
                return f"The load needs {name}, which is lost too; restore it, or give it up with '{give_up}'."
            if why := why_held(view, volume, [restore.node_id], besides=Work.RESTORE):
                return why
    return ""


def placed_companions(view: View, group: Sequence[BackupSeries], now: Timestamp) -> Iterator[Volume]:
    """Yield the companions with what their node has now as their copy."""
    owners = {name: series for series in group for name in series.restore.companions}
    for name, series in sorted(owners.items()):
        if volume := view.named(VOLUME, name):
            node_id = series.restore.node_id
            changed = restored(volume, node_id, node_id, now)
            copy = next(copy for copy in changed.data if copy.node_id == node_id)
            if not copy.users:
                copy.users.extend(series.spec.users)
            yield changed
