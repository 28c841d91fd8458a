"""The problems of stacks that follow a repository."""

from collections.abc import Iterator, Sequence

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import SERVICE, STACK, name_of
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.stack_follows_pb2 import FollowStatus
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.follows.attempts import is_active
from swarm_manager.core.follows.inputs import warnings_of
from swarm_manager.core.follows.status import failure_of, resumption, revision_of, status_of
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.overview.problem_kinds import OF_TASKS, OF_UPDATES
from swarm_manager.core.overview.problems import Finding, Scope, blame, found
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View

_FAILED = "follow_failed"
_NAMED_BRANCHES = 5


def follow_problems(view: View) -> Iterator[Finding]:
    """Yield a problem for each failed commit, for each with warnings, and for each repository that is not followed."""
    for follow in view.stack_follows.values():
        if follow.suspended and (follow.spec.HasField("previews") or _runs(view, name_of(follow))):
            yield found(_suspension(follow), Scope(STACK.noun, name_of(follow)), follow.id)
        if not is_active(view, follow):
            continue
        stack, status = name_of(follow), status_of(view, follow)
        problems = []
        if failure := failure_of(view, follow):
            problems.append(Problem(kind=_FAILED, title=f"A commit for {stack} has failed", reason=failure))
            if status.state == FollowStatus.STATE_FAILED:
                problems[-1].remedy.CopyFrom(status.remedy)
                problems[-1].since.CopyFrom(follow.attempt.ended_at)
        if warnings := warnings_of(view, follow):
            problems.append(_with_warnings(follow, warnings))
        if follow.skipped or (follow.preview.is_ending and follow.HasField("fault")):
            problems.append(_of_previews(follow))
        is_retrying = status.state == FollowStatus.STATE_DEPLOYING and follow.attempt.interruptions > 0
        if status.state == FollowStatus.STATE_UNREACHABLE or is_retrying:
            is_lasting = follow.HasField("fault") and not follow.fault.is_outage
            problem = Problem(
                kind="follow_refused" if is_lasting else "follow_unreachable",
                title=f"{stack} cannot follow its repository",
                reason=status.reason,
                remedy=status.remedy,
                since=follow.fault.since,
            )
            problems.append(problem)
        for problem in problems:
            problem.severity = SEVERITY_WARNING  # what ran before still runs
            yield found(problem, Scope(STACK.noun, stack), follow.id)


def _with_warnings(follow: StackFollow, warnings: Sequence[str]) -> Problem:
    stack = name_of(follow)
    return Problem(
        kind="follow_warnings",
        title=f"Commit {follow.deployed.commit.partition(' ')[0]} of {stack} was deployed with warnings",
        reason=" ".join(warnings),
        remedy=Remedy(
            action="Push a correction. If the cause has passed, have the commit checked again.",
            cli=f"push a correction, or run 'swarm-cli stack sync {stack}' if the cause has passed",
            rpc="SyncStack",
            target=stack,
        ),
    )


def _of_previews(follow: StackFollow) -> Problem:
    name = name_of(follow)
    remedy = Remedy(action="See the state of the follow.", cli=f"see 'swarm-cli stack follow {name}'")
    if follow.preview.is_ending:
        title, reason = f"The volumes of the preview {name} are not deleted yet", follow.fault.error
    else:
        title = f"Branches of {name} without a preview: {follow.skipped_count}"
        reason = " ".join(f"{entry.branch}: {entry.reason}" for entry in follow.skipped[:_NAMED_BRANCHES])
    return Problem(kind="follow_warnings", title=title, reason=reason, remedy=remedy)


def _runs(view: View, stack: str) -> bool:
    return not all(is_switched_off(service.spec) for service in members_of(view, SERVICE, stack))


def _suspension(follow: StackFollow) -> Problem:
    stack = name_of(follow)
    return Problem(
        kind="follow_suspended",
        severity=SEVERITY_WARNING,
        title=f"New commits for {stack} are not deployed",
        reason=follow.suspended,
        remedy=resumption(stack),
    )


def blame_failed_commits(view: View, problems: Sequence[Problem]) -> None:
    """Put a commit whose revision has failed under the problem of that service, which knows the ways on."""
    for problem in problems:
        follow = view.stack_follows.get(problem.id.partition("/")[2]) if problem.kind == _FAILED else None
        revision = None if follow is None else revision_of(view, follow)
        service = None if revision is None else view.named(SERVICE, revision.failed_service)
        if service is None:
            continue
        for cause in problems:
            if cause.service_id == service.id and cause.kind in OF_UPDATES | OF_TASKS:
                blame(cause, problem)
