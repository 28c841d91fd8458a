"""Warns when data lose backups, whichever request causes that."""

from google.protobuf.message import Message
from swarm_api.kinds import BACKUP_TARGET, CLUSTER, SERVICE, VOLUME, name_of
from swarm_api.store_pb2 import Change, ChangeSet

from swarm_manager.control.permitted import sees
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.backups.protection import lost_protection
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.snapshot import View

_MAX_WARNINGS = 100  # the reply is part of the commit
_volumes_by_service = Lookup(VOLUME, lambda volume: (name for copy in volume.data for name in services_of(copy)))


def review(view: View, change_set: ChangeSet, reply: Message) -> None:
    """Add the warnings about backups to the reply of a write or a dry run."""
    warnings = getattr(reply, "warnings", None)
    if warnings is None or not view.backup_targets:
        return
    if any(_may_matter(view, change) for change in change_set.changes):  # the comparison reads all volumes
        found = list(dict.fromkeys(lost_protection(view, state_after(view, change_set), sees(view))))
        warnings.extend(found[:_MAX_WARNINGS])
        if left_out := found[_MAX_WARNINGS:]:
            warnings.append(f"{len(left_out)} more warnings about backups are left out.")


def _may_matter(view: View, change: Change) -> bool:
    if change.kind == VOLUME.number:
        return change.delete or change.object.volume.HasField("removal")
    if change.kind != SERVICE.number:
        return change.kind in (BACKUP_TARGET.number, CLUSTER.number)
    old, new = view.services.get(change.id), change.object.service
    if old is None:
        return bool(new.spec.backups)
    if not (new.spec.task.container.mounts or _volumes_by_service.find(view, name_of(old))):
        return False
    has_other_mounts = old.spec.task.container.mounts != new.spec.task.container.mounts
    return change.delete or new.pending_delete or has_other_mounts or old.spec.backups != new.spec.backups
