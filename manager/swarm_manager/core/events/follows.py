"""The events of stacks that follow a repository. Reading a head that has not changed makes none."""

from collections.abc import Iterator

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.spec.field_diff import changed_fields

from swarm_manager.core.follows.attempts import DEPLOYED, FAILED, short_commit
from swarm_manager.core.state.snapshot import View


def events_of_follow(_: View, old: StackFollow | None, new: StackFollow) -> Iterator[ClusterEvent]:
    """Yield an event for new settings, a suspension and its end, and the outcome of a commit."""
    if old is None:
        yield ClusterEvent(action="create")
        return
    if new.spec != old.spec:
        yield ClusterEvent(action="update", reason=changed_fields(old.spec, new.spec))
    if bool(new.suspended) != bool(old.suspended):
        yield ClusterEvent(action="follow-suspend" if new.suspended else "follow-resume", reason=new.suspended)
    if new.fault.error not in ("", old.fault.error):
        yield ClusterEvent(action="fetch-fail", reason=new.fault.error)
    attempt = new.attempt
    if attempt.outcome == old.attempt.outcome:
        return
    if attempt.outcome == DEPLOYED:
        yield ClusterEvent(action="deploy", reason=short_commit(attempt))
    elif attempt.outcome == FAILED:
        yield ClusterEvent(action="deploy-fail", reason=f"{attempt.commit[:7]}: {attempt.error}")
