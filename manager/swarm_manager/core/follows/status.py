"""How a follow is doing, for people."""

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import SERVICE, STACK, STACK_FOLLOW, name_of, redacted
from swarm_api.objects_pb2 import StackRevision
from swarm_api.stack_follows_pb2 import FollowStatus
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.follows.attempts import DEPLOYED, FAILED, INTERRUPTED, short_commit
from swarm_manager.core.follows.inputs import warnings_of
from swarm_manager.core.follows.previews import variables_of
from swarm_manager.core.orchestrate.dependencies.conditions import has_fallen_back
from swarm_manager.core.orchestrate.updates.late_images import awaits_image
from swarm_manager.core.orchestrate.verdicts.stack_outcome import (
    SUCCEEDED,
    is_changed_by_hand,
    last_that_worked,
    request_of,
)
from swarm_manager.core.state.previews import live_previews_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_Judgement = tuple[FollowStatus.State.ValueType, str]


def status_of(view: View, follow: StackFollow) -> FollowStatus:
    """Return the follow with its state, without its log and the values of its variables."""
    state, reason = _judgement(view, follow)
    status = FollowStatus(follow=redacted(follow), state=state, reason=reason)
    status.variable_names.extend(sorted(variables_of(view, follow)))
    if (remedy := _remedy(name_of(follow), state)) is not None:
        status.remedy.CopyFrom(remedy)
    return status


def failure_of(view: View, follow: StackFollow) -> str:
    """Return why the last commit with a verdict has failed; empty if it has worked. It lasts through later attempts."""
    state, reason = _of_attempt(view, follow)
    if state == FollowStatus.STATE_FAILED:
        return reason
    return "" if state == FollowStatus.STATE_CURRENT else follow.attempt.earlier_failure


def revision_of(view: View, follow: StackFollow) -> StackRevision | None:
    """Return the revision that the last attempt has left, unless a person has deployed or removed services since."""
    stack = view.named(STACK, name_of(follow))
    if stack is None or not stack.history or stack.history[0].number != follow.attempt.revision:
        return None
    latest = stack.history[0]
    still_fails = latest.outcome == StackRevision.OUTCOME_FAILED and view.named(SERVICE, latest.failed_service)
    if latest.outcome != SUCCEEDED and not still_fails and _lacks_a_service(view, latest):  # it can never succeed
        return None
    return latest


def _lacks_a_service(view: View, revision: StackRevision) -> bool:
    return any(view.named(SERVICE, spec.annotations.name) is None for spec in request_of(revision).services)


def undeployed_commit(view: View, stack: str, latest: StackRevision) -> str | None:
    """Return the commit that came after a working revision and could not be deployed, so left nothing to roll back."""
    follow = view.named(STACK_FOLLOW, stack)
    if follow is None or follow.suspended or latest.outcome != SUCCEEDED:
        return None
    attempt = follow.attempt
    if attempt.outcome not in (FAILED, INTERRUPTED) or ns(attempt.ended_at) < ns(latest.created_at):
        return None
    return attempt.commit[:7]


def resumption(stack: str) -> Remedy:
    """Return how to resume a suspended follow."""
    return Remedy(
        action="Resume following, which deploys the branch's head.",
        cli=f"resume it with 'swarm-cli stack sync --resume {stack}', which deploys the branch's head",
        rpc="SyncStack",
        target=stack,
        field="resume",
    )


def _judgement(view: View, follow: StackFollow) -> _Judgement:
    if follow.suspended:
        return FollowStatus.STATE_SUSPENDED, follow.suspended
    if follow.preview.is_ending:
        reason = f"The branch {follow.spec.branch} is gone, so the preview's volumes are being deleted."
        return FollowStatus.STATE_REMOVING, f"{reason} {follow.fault.error}".strip()
    if follow.is_requested:
        what = "The branches are" if follow.spec.HasField("previews") else "The head of the branch is"
        return FollowStatus.STATE_CHECKING, f"{what} being read."
    if follow.HasField("fault"):
        return FollowStatus.STATE_UNREACHABLE, follow.fault.error
    if follow.spec.HasField("previews"):
        served = len(live_previews_of(view, follow))
        return (
            FollowStatus.STATE_CURRENT,
            f"Matching branches with a preview: {served} of {served + follow.skipped_count}.",
        )
    return _of_attempt(view, follow)


def _of_attempt(view: View, follow: StackFollow) -> _Judgement:
    attempt = follow.attempt
    commit = f"Commit {attempt.commit[:7]}"
    if attempt.outcome == FAILED:
        return FollowStatus.STATE_FAILED, f"{commit} was not deployed. {attempt.error}{_what_serves(view, follow)}"
    if attempt.outcome == INTERRUPTED:
        return FollowStatus.STATE_UNREACHABLE, f"{commit} will be tried again. {attempt.error}"
    if attempt.outcome != DEPLOYED:
        return FollowStatus.STATE_DEPLOYING, f"{commit} is being deployed."
    revision = revision_of(view, follow)
    if revision is None:
        return FollowStatus.STATE_CURRENT, f"{commit} was deployed, and a person has changed the stack since."
    if revision.outcome == StackRevision.OUTCOME_FAILED:
        failure = _in_service(view, commit, revision.failed_service)
        return FollowStatus.STATE_FAILED, failure + _what_serves(view, follow)
    if revision.outcome == StackRevision.OUTCOME_UNFINISHED:
        return FollowStatus.STATE_UPDATING, f"{commit} is deployed, and its services are being updated."
    caveat = ", with warnings that 'swarm-cli status' shows" if warnings_of(view, follow) else ""
    return FollowStatus.STATE_CURRENT, f"The stack runs {short_commit(attempt)}{caveat}."


def _what_serves(view: View, follow: StackFollow) -> str:
    """Return a sentence to append to a failure. After a failed revision, some services may have its release."""
    stack = view.named(STACK, name_of(follow))
    if stack is None or (worked := last_that_worked(stack.history)) is None:
        return ""
    commit = follow.deployed.commit if follow.deployed.revision == worked.number else worked.commit
    if not commit:
        return ""
    if worked.number == stack.history[0].number and not is_changed_by_hand(view, worked):
        return f" The stack still runs {commit}."
    return f" The last commit that worked is {commit}."


def _in_service(view: View, commit: str, name: str) -> str:
    """Say where a commit has failed. The task's error is for those who may see the task."""
    service = view.named(SERVICE, name)
    if service is not None and awaits_image(view, service):
        return f"{commit} has failed for lack of an image in the service {name}, and goes on when that arrives."
    outcome = ", which has its earlier release again" if service and has_fallen_back(view, service) else ""
    return f"{commit} has failed in the service {name}{outcome}; 'swarm-cli service ps {name}' shows why."


def _remedy(stack: str, state: FollowStatus.State.ValueType) -> Remedy | None:
    if state == FollowStatus.STATE_SUSPENDED:
        return resumption(stack)
    if state == FollowStatus.STATE_FAILED:
        return Remedy(
            action="Push a correction, or have this commit tried again.",
            cli=f"push a correction, or try this commit again with 'swarm-cli stack sync {stack}'",
            rpc="SyncStack",
            target=stack,
        )
    if state == FollowStatus.STATE_REMOVING:
        return Remedy(action="Push the branch again for a new preview.", cli="push the branch again for a new preview")
    if state == FollowStatus.STATE_UNREACHABLE:
        return Remedy(
            action="The cluster keeps trying. Check the server and the settings of the follow.",
            cli=f"check the server, and the settings that 'swarm-cli stack follow {stack}' shows",
            rpc="FollowStack",
            target=stack,
        )
    return None
