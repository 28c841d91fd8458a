"""The other data that a service writes, such as a database's log. A load changes them together with the dumped ones."""

from collections.abc import Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Volume
from swarm_api.spec.host_paths import is_below
from swarm_api.states import has_options
from swarm_api.text._quoting import shell_word

from swarm_manager.core.backups.loaders import Loader, restore_loader
from swarm_manager.core.backups.restore_places import is_away
from swarm_manager.core.data.claims import services_of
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


def borrowed_by(view: View, loader: Loader, names: set[str]) -> set[str]:
    """Return the companions that must stay as they are, because the restore is not of their own stack's data."""
    companions = set(companions_of(view, loader, names))
    if loader.new_volume_path:
        return companions
    if not loader.foreign_path:
        return set()
    stack = loader.task.service_annotations.labels.get(STACK_LABEL, "")
    return {name for name in companions if _stacks_with(view, name) - {stack}}


def _stacks_with(view: View, name: str) -> set[str]:
    copies = (view.named(VOLUME, name) or Volume()).data
    services = filter(None, (view.named(SERVICE, service) for copy in copies for service in services_of(copy)))
    return {service.spec.annotations.labels.get(STACK_LABEL, "") for service in services}


def note_companions(view: View, group: Sequence[BackupSeries], series: BackupSeries) -> None:
    """Let the restore of one series of the group hold its companions."""
    restore = series.restore
    if restore.is_isolated and (loader := restore_loader(view, series)):
        names = {other.restore.volume for other in group}
        borrowed = borrowed_by(view, loader, names)
        restore.companions[:] = (name for name in companions_of(view, loader, names) if name not in borrowed)


def awaited_companion(view: View, group: Sequence[BackupSeries]) -> str:
    """Say why a loader of the group cannot have its other data yet; empty if all can."""
    names = {series.restore.volume for series in group}
    for series in (series for series in group if series.restore.is_isolated):
        restore = series.restore
        loader = restore_loader(view, series)
        others = sorted(loader.written - names - borrowed_by(view, loader, names)) if loader else []
        for volume in filter(None, (view.named(VOLUME, name) for name in others)):
            name, old = name_of(volume), copy_on(volume, restore.source_node_id)
            if old is not None and holds_data(old) and is_away(view, old):
                give_up = f"swarm-cli volume rm --force --node {place_of(view, old)} {shell_word(name)}"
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
