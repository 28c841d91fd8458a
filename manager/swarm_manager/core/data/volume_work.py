"""What holds a volume or folder: a move, a removal, a backup, a restore, or nothing. Each asks before it begins."""

from collections.abc import Collection, Iterator
from enum import StrEnum
from shlex import quote

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import is_removed, name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.states import is_moving
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


class Work(StrEnum):
    """A kind of work on data. The values are stored in `Volume.stopped_for`."""

    MOVE = "move"
    REMOVAL = "removal"
    BACKUP = "backup"
    RESTORE = "restore"


def work_on(view: View, volume: Volume, node_ids: Collection[str] = (), *, besides: Work | None = None) -> Work | None:
    """Return what holds the data on one of these nodes, by default on any. A move or removal holds all copies."""
    return next((work for work in _works(view, volume, node_ids) if work is not besides), None)


def is_restoring(series: BackupSeries) -> bool:
    """Say whether a restore from the series is under way."""
    return bool(series.restore.id) and not series.restore.ended_s


def explain(view: View, volume: Volume, work: Work) -> tuple[str, Remedy]:
    """Return why other work on the volume has to wait, and what the user can do."""
    name = name_of(volume)
    if work is Work.REMOVAL:
        cli = f"wait until it is gone. {volume.removal.message}".rstrip(". ")
        return f"Volume {name} is being deleted", Remedy(action="Wait until it is gone.", cli=cli)
    remedy = Remedy(action=f"Wait, or cancel the {work}.", target=name)
    if work is Work.MOVE:
        remedy.cli = f"wait, or end that with 'swarm-cli volume cancel {name}'"
        remedy.rpc = "CancelVolumeMove"
        return f"Volume {name} is being moved to {view.name_of_node(volume.move.target_node_id)}", remedy
    remedy.cli = f"wait, or end that with 'swarm-cli backups cancel {quote(name)}'"
    remedy.rpc = "CancelBackups"
    return f"A {work} of {name} is under way", remedy


def why_held(view: View, volume: Volume, node_ids: Collection[str] = (), *, besides: Work | None = None) -> str:
    """Return a sentence about the work that holds the data, or an empty text."""
    work = work_on(view, volume, node_ids, besides=besides)
    if work is None:
        return ""
    cause, remedy = explain(view, volume, work)
    return f"{cause}; {remedy.cli}."


def stopped_for(view: View, work: Work, copies: Collection[tuple[str, str]]) -> Iterator[Volume]:
    """Yield the volumes that change so that just these copies, by name and node, are closed to tasks for this work."""
    closed: dict[str, dict[str, str]] = {}
    for name, node_id in copies:
        closed.setdefault(name, {})[node_id] = work.value
    for volume in view.volumes.values():
        of_others = {node_id: reason for node_id, reason in volume.stopped_for.items() if reason != work}
        own = closed.get(name_of(volume), {})
        # A restore takes over from a backup that has just ended, so that no task starts in between.
        wanted = of_others | own if work is Work.RESTORE else own | of_others
        if wanted != dict(volume.stopped_for):
            changed = copy_of(volume)
            changed.stopped_for.clear()
            changed.stopped_for.update(wanted)
            yield changed


def _works(view: View, volume: Volume, node_ids: Collection[str]) -> Iterator[Work]:
    def concerns(*places: str) -> bool:
        return not node_ids or any(place and place in node_ids for place in places)

    name = name_of(volume)
    if is_moving(volume):
        yield Work.MOVE
    if is_removed(volume):
        yield Work.REMOVAL
    for series in view.backup_series.values():
        restore = series.restore
        is_written = name == restore.volume or name in restore.companions
        if is_restoring(series) and is_written and concerns(restore.node_id, restore.source_node_id):
            yield Work.RESTORE
        # A backup on a lost node is about to fail, and must not delay the rescue of its data.
        is_read = series.HasField("run") and not view.node_is_gone(series.spec.node_id)
        if is_read and name_of(series) == name and concerns(series.spec.node_id):
            yield Work.BACKUP
