"""Follows the removal of a stack, for `stack rm` and `down`."""

from collections.abc import Sequence

from swarm_api.control_pb2 import StackChange
from swarm_api.objects_pb2 import OBJECT_KIND_SERVICE, OBJECT_KIND_VOLUME

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted, wait_until_stopped
from swarm_cli.flags.common import each
from swarm_cli.render.stacks import show_changes
from swarm_cli.session import Session


def follow_removal(session: Session, changes: Sequence[StackChange], wait: Wait) -> None:
    """Print the changes, and wait until the containers are gone. A volume is printed when its data are gone."""
    if wait.detach:
        show_changes(changes)
        return
    volumes = {change.name: change for change in changes if _deletes_volume(change)}
    show_changes([change for change in changes if not _deletes_volume(change)])
    wait_until_stopped(session, [change.id for change in changes if change.kind == OBJECT_KIND_SERVICE], wait)

    def wait_for_volume(name: str) -> None:
        session.client.removals.wait_for_volume(volumes[name].id, wait.timeout_s)
        show_changes([volumes[name]])

    with goes_on_when_interrupted():
        each(list(volumes), "removal", wait_for_volume)


def _deletes_volume(change: StackChange) -> bool:
    return change.kind == OBJECT_KIND_VOLUME and change.action == StackChange.ACTION_REMOVED
