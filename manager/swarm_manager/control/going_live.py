"""Turns a rehearsal into the real cluster, unless the original has backed up newer data than the rehearsal's."""

import asyncio

from swarm_api.control_pb2 import UpdateClusterRequest, UpdateClusterResponse
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Cluster
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.writes import write
from swarm_manager.core.backups.accounting import restore_command, unread_targets
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.restored_state import is_behind_backups, is_reading_targets
from swarm_manager.core.cluster.reset import NOT_RETURNED
from swarm_manager.core.rehearsal import OF_THE_ORIGINAL, is_rehearsal
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_READING_S = 540  # less than the client waits
_POLL_INTERVAL_S = 0.2


async def read_targets_again(store: Store) -> None:
    """Return once a rehearsal has looked for the original's later backups in each target, or has failed to."""

    def decide(view: Snapshot, changes: ChangeSetBuilder) -> UpdateClusterResponse:
        if grants(view).is_admin and is_rehearsal(view):
            for target in map(copy_of, view.backup_targets.values()):
                if not target.is_unread:
                    target.is_unread, target.state.error = True, ""
                    changes.update(target)
        return UpdateClusterResponse()

    await write(store, UpdateClusterRequest(), UpdateClusterResponse, decide, is_audited=False)
    for _ in range(round(_READING_S / _POLL_INTERVAL_S)):
        view = store.snapshot
        if not (grants(view).is_admin and is_rehearsal(view) and is_reading_targets(view)):
            return
        await asyncio.sleep(_POLL_INTERVAL_S)
    raise RefusedError("The rehearsal still looks for newer backups in its targets; try again in a minute.")


def go_live(view: Snapshot, cluster: Cluster, changes: ChangeSetBuilder) -> list[str]:
    """End the rehearsal in this copy of the cluster, and return warnings."""
    if not grants(view).is_admin:
        raise DeniedError("only an admin can turn a rehearsal into the real cluster")
    if not is_rehearsal(view):
        raise RefusedError("This cluster is no rehearsal, and live already; check that you are on the right one.")
    _refuse_older_data(view)
    cluster.ClearField("rehearsal")
    for target in map(copy_of, view.backup_targets.values()):
        target.read_only = False
        target.is_unread = True  # the original may have ended a backup while this one was read
        target.state.wanted_index = view.index + 1
        changes.update(target)
    for node in map(copy_of, view.nodes.values()):
        if node.status.message == OF_THE_ORIGINAL:
            node.status.message = NOT_RETURNED
            changes.update(node)
    return list(unread_targets(view))


def _refuse_older_data(view: View) -> None:
    behind = [covered.series for covered in covered_copies(view) if covered.series and is_behind_backups(view, covered)]
    if not behind:
        return
    names = ", ".join(sorted(set(map(name_of, behind))))
    commands = ", ".join(sorted(f"'{restore_command(view, series)}'" for series in behind))
    raise RefusedError(
        f"The original has backed up newer data of {names} than this rehearsal has, so it stays a rehearsal:",
        Remedy(action="Restore them, and go live again.", cli=f"run {commands}, and go live again"),
    )
