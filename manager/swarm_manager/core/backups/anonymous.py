"""The way back to its slot for an anonymous volume that was deleted and is restored."""

from collections.abc import Collection, Iterator

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Volume

from swarm_manager.core.backups.inner_volumes import inner_volumes
from swarm_manager.core.backups.loaders import is_made_by_load
from swarm_manager.core.data.claims import (
    slots_of,
)
from swarm_manager.core.data.copies import copy_on
from swarm_manager.core.state.snapshot import View


def origin_of(view: View, series: BackupSeries) -> Volume.Anonymous:
    """Return the slot and path of the volume. A stack's service inherits it, unless the slot has another by now."""
    spec = series.spec
    slot = min(slots_of(spec, spec.owner), default=0)
    origin = Volume.Anonymous(service=spec.owner, slot=slot, target=spec.anonymous_target)
    kept = (view.volumes[volume_id] for volume_id in view.volumes_by_heir.get(spec.owner, ()))
    has_rival = any(_fills(volume, origin, series.restore.node_id) for volume in kept)
    if STACK_LABEL in spec.annotations.labels and not has_rival:
        origin.heir = spec.owner
    return origin


def unmounted_warnings(view: View, series: BackupSeries, *, stops_service: bool = False) -> list[str]:
    """Warn if the series' restore makes an anonymous volume that its service does not get by itself."""
    name = name_of(series)
    if not series.spec.anonymous_target or series.restore.volume != name or view.named(VOLUME, name):
        return []
    origin = origin_of(view, series)
    if not origin.heir:
        return [f"No task gets the restored volume by itself; mount it by its name at {origin.target}."]
    if view.named(SERVICE, origin.service) and not stops_service:
        command = f"swarm-cli service update --force {origin.service}"
        return [f"Only a new task gets the restored volume; run '{command}' afterwards."]
    return []


def inner_volume_warnings(view: View, series: BackupSeries, restored: Collection[str]) -> Iterator[str]:
    """Tell what becomes of the anonymous volumes inside the restored data that are not restored themselves."""
    restore = series.restore
    for volume in inner_volumes(view, view.named(VOLUME, restore.volume) or Volume()):
        if name_of(volume) in restored or copy_on(volume, restore.source_node_id) is None:
            continue
        subject = f"The anonymous volume of {volume.anonymous.service} at {volume.anonymous.target}"
        if not restore.loads:
            yield f"{subject} is not restored: this backup of {restore.volume} does not have its files."
        elif restore.is_isolated and is_made_by_load(view, volume, restore.source_node_id):
            yield f"{subject} is lost too. The load makes a new one, with only what the dump has."


def _fills(volume: Volume, origin: Volume.Anonymous, node_id: str) -> bool:
    if (volume.anonymous.slot, volume.anonymous.target) != (origin.slot, origin.target):
        return False
    return bool(origin.slot) or any(copy.node_id == node_id for copy in volume.data)
