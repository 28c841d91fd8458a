"""A folder with backups keeps each slot on the node where it has its data, as a volume does.

Such a *tie* is the user `SERVICE/SLOT` of a copy, whereas a deploy records `SERVICE/*`. It depends neither on how the
mount is written nor on the API that made the service. `orchestrate/backed_up_folders.py` records the ties.
"""

from collections.abc import Collection

from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.spec.written_data import NO_IDENTITY, written_data
from swarm_api.types_pb2 import PATH_KIND_LOCAL, PATH_KIND_SHARED, PATH_KIND_UNKNOWN

from swarm_manager.core.schedule.copies import Copy, copies_of
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View


def tied_slots(copy: Copy, service: str) -> set[int]:
    """Return the slots of the service that are tied to the copy. That of a global service is 0."""
    users = (user.partition("/") for user in copy.users)
    return {int(slot) for name, _, slot in users if name == service and slot.isdigit()}


def is_tied(copy: Copy) -> bool:
    """Say whether any slot is tied to this copy of a folder."""
    return any(not user.endswith("/*") for user in copy.users)


def holds_slots(copy: Copy) -> bool:
    """Say whether tied slots must stay with the copy. A file, or a folder that all nodes reach, holds none."""
    if copy.path_kind == PATH_KIND_UNKNOWN:
        return copy.id != NO_IDENTITY  # which is all that a node before 0.4 says of a folder on NFS
    return copy.path_kind == PATH_KIND_LOCAL


def tied_copies(view: View, path: str, service: str) -> list[Copy]:
    """Return the copies of the folder that hold a slot of the service."""
    copies = copies_of(view, view.named(VOLUME, path))
    return [copy for copy in copies if holds_slots(copy) and tied_slots(copy, service)]


def is_used_elsewhere(view: View, folder: Volume, node_id: str) -> bool:
    """Say whether tasks on other nodes have the same files, so that stopping this node's leaves them in use."""
    shared = {copy.node_id for copy in folder.data if copy.path_kind == PATH_KIND_SHARED}
    if node_id not in shared:
        return False
    others = (other for other in shared - {node_id} if not view.node_is_gone(other))
    tasks = (task for other in others for task in view.tasks_on_node(other).values() if is_live(task))
    return any(name_of(folder) in written_data(task.spec) for task in tasks)


def tie(copy: Copy, service: str, slot: int) -> None:
    """Tie a slot to the copy."""
    if (user := f"{service}/{slot}") not in copy.users:
        copy.users.append(user)


def untie(folder: Volume, copy: Copy, service: str, slots: Collection[int] | None = None) -> None:
    """Free these slots of the service, or all. The folder forgets a copy that loses its last user."""
    for slot in tied_slots(copy, service):
        if slots is None or slot in slots:
            copy.users.remove(f"{service}/{slot}")
    if not copy.users:
        folder.data.remove(copy)
