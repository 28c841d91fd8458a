"""When the head of a branch is deployed, and what becomes of a follow with each step.

Theory of operation
    The leader reads the head, records an attempt, and has a process of its own deploy it.  That deploy and the outcome
    DEPLOYED are one commit, which is possible only while the attempt is the follow's last one and has no outcome.

    So an attempt without an outcome has deployed nothing, and a new leader repeats it under the next number, with the
    head as it is then: no commit is lost.  The next number voids the attempt before it, so what a former leader still
    runs cannot put an older commit over a newer one.  A person's decision voids it likewise.

Each function returns a changed copy, which equals the follow if there is nothing to record.
"""

from collections.abc import Iterable, Sequence

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.follow_state_pb2 import DeployedCommit, FollowAttempt, StackFollow
from swarm_api.spec.values import without_quotes_of

from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

RUNNING = FollowAttempt.OUTCOME_RUNNING
DEPLOYED = FollowAttempt.OUTCOME_DEPLOYED
FAILED = FollowAttempt.OUTCOME_FAILED
INTERRUPTED = FollowAttempt.OUTCOME_INTERRUPTED
CANCELLED = FollowAttempt.OUTCOME_CANCELLED

POLL_S = 60.0
_FIRST_RETRY_S, _LONGEST_RETRY_S = 10.0, 600.0
_CLEARING_S = 2.0
_LISTED_S = 3600.0  # the listing of all branches tells when the head of a preview has moved
_MAX_ERROR, _MAX_SUBJECT = 1000, 200
_MAX_WARNINGS = 10
_RESTORED = "The cluster was restored from a backup, and the stack's data may have yet to come back."


def is_active(view: View, follow: StackFollow) -> bool:
    """Say whether the leader reads this follow's branch."""
    return not follow.suspended and not is_rehearsal(view)


def is_running(follow: StackFollow, number: int) -> bool:
    """Say whether the attempt with this number may still deploy."""
    return 0 < number == follow.attempt.number and follow.attempt.outcome == RUNNING


def may_call(follow: StackFollow, number: int) -> bool:
    """Say whether the process of an attempt is admitted. After its deploy it may ask for the lost answer again."""
    is_last = 0 < number == follow.attempt.number
    return is_last and follow.attempt.outcome in (RUNNING, DEPLOYED) and not follow.suspended


def is_due(follow: StackFollow, head: str) -> bool:
    """Say whether this head is to be deployed. The leader asks only while it runs no attempt of this follow."""
    is_settled = follow.attempt.outcome in (DEPLOYED, FAILED) and follow.attempt.commit == head
    return follow.is_requested or follow.fault.is_request_open or not is_settled


def pause_s(follow: StackFollow) -> float:
    """Return how long the leader waits before it reads the head again."""
    if follow.HasField("fault"):
        return POLL_S
    if follow.preview.is_ending:
        return _CLEARING_S
    if follow.attempt.outcome != INTERRUPTED:
        return _LISTED_S if follow.HasField("preview") else POLL_S
    return min(_FIRST_RETRY_S * 2.0 ** min(follow.attempt.interruptions, 10), _LONGEST_RETRY_S)


def short_commit(attempt: FollowAttempt) -> str:
    """Return the commit as a stack's history has it: `1a2b3c4 Add coupons`."""
    return f"{attempt.commit[:7]} {attempt.subject}".strip()


# The leader's steps


def with_head(follow: StackFollow, branch: str, commit: str, now: Timestamp, earlier_failure: str = "") -> StackFollow:
    """Return the follow after its head was read, with a new attempt if one is due."""
    changed = copy_of(follow)
    changed.ClearField("fault")
    if is_due(follow, commit):
        last = follow.attempt
        attempt = FollowAttempt(number=last.number + 1, branch=branch, commit=commit, outcome=RUNNING, started_at=now)
        is_asked = follow.is_requested or follow.fault.is_request_open
        is_repeated = last.is_retry and last.outcome in (INTERRUPTED, RUNNING)
        attempt.is_retry = last.commit == commit and (is_asked or is_repeated)
        is_open = last.outcome != DEPLOYED  # else the reach has what it needs, and other variables may ask for more
        if is_asked:
            attempt.is_asked = True
        attempt.is_approved = follow.approves_head or (last.is_approved and last.commit == commit and is_open)
        attempt.earlier_failure = earlier_failure
        if last.outcome in (INTERRUPTED, RUNNING):
            attempt.interruptions = last.interruptions + (last.outcome == INTERRUPTED)
        changed.attempt.CopyFrom(attempt)
        changed.is_requested = changed.approves_head = False
    return changed


def with_fault(follow: StackFollow, error: str, now: Timestamp, *, is_outage: bool, is_answer: bool) -> StackFollow:
    """Return the follow after its head could not be read. `is_answer`: a person had asked before it was tried."""
    changed = copy_of(follow)
    if not follow.HasField("fault"):
        changed.fault.since.CopyFrom(now)
    # The words of one outage vary from try to try, and each change would be a commit.
    if is_answer or not (is_outage and follow.fault.is_outage):
        changed.fault.error, changed.fault.is_outage = _line(error, _MAX_ERROR), is_outage
    if is_answer and follow.is_requested:
        changed.is_requested = changed.approves_head = False  # a later head is not the one that the person meant
        changed.fault.is_request_open = True
    if is_running(follow, follow.attempt.number):  # of a former leader
        _end(changed.attempt, INTERRUPTED, "The leader changed.", now)
    return changed


def with_commit(follow: StackFollow, number: int, commit: str, subject: str) -> StackFollow:
    """Return the follow with what an attempt has fetched, which may be newer than the head that began it."""
    changed = copy_of(follow)
    if is_running(follow, number):
        changed.attempt.commit, changed.attempt.subject = commit, _line(subject, _MAX_SUBJECT)
    return changed


def deployed(follow: StackFollow, commit: DeployedCommit, now: Timestamp) -> StackFollow:
    """Return the follow as it is committed together with the deploy of its running attempt."""
    changed = copy_of(follow)
    _end(changed.attempt, DEPLOYED, "", now)
    changed.attempt.revision = commit.revision
    changed.deployed.CopyFrom(commit)
    if follow.HasField("deployed") and not follow.accepts_missing:
        accepted = set(follow.deployed.missing.doubts) - set(follow.deployed.open_doubts)
        changed.deployed.open_doubts[:] = sorted(set(commit.missing.doubts) - accepted)
    changed.ClearField("accepts_missing")
    changed.may_overwrite = True
    return changed


def ended(
    follow: StackFollow, report: FollowAttempt, now: Timestamp, warnings: Sequence[str] = (), values: Iterable[str] = ()
) -> StackFollow:
    """Return the follow after an attempt's process has ended. Its outcome counts only if it has not deployed.

    `values` are those of the variables that a preview has from another follow.
    """
    changed, hidden = copy_of(follow), [*follow.spec.variables.values(), *values]
    # Everyone who sees the stack reads its error and warnings, and they may quote a build's command or a wrong setting.
    error, *warnings = (without_quotes_of(hidden, text) for text in (report.error, *warnings))
    if is_running(follow, report.number):
        _end(changed.attempt, report.outcome, error, now)
    if follow.attempt.number == report.number:
        changed.attempt.log, changed.attempt.log_offset = report.log, report.log_offset
        if changed.attempt.outcome == DEPLOYED:
            changed.deployed.warnings[:] = [_line(warning, _MAX_ERROR) for warning in warnings[:_MAX_WARNINGS]]
        elif changed.attempt.outcome == FAILED:
            changed.ClearField("accepts_missing")
    return changed


# People's decisions


def requested(follow: StackFollow) -> StackFollow:
    """Return the follow resumed, and with an attempt asked for. One that runs ends first."""
    changed = copy_of(follow)
    changed.suspended, changed.is_requested = "", not follow.preview.is_ending
    return changed


def voided(follow: StackFollow, why: str, now: Timestamp) -> StackFollow:
    """Return the follow without the work that the leader has begun for it."""
    changed = copy_of(follow)
    changed.generation += 1
    changed.is_requested = changed.approves_head = False
    if follow.attempt.is_approved:
        changed.attempt.is_approved = False  # the follow may get a user with more rights
    changed.ClearField("fault")
    if is_running(follow, follow.attempt.number):
        _end(changed.attempt, CANCELLED, why, now)
    return changed


def suspended(follow: StackFollow, why: str, now: Timestamp) -> StackFollow:
    """Return the follow so that it deploys nothing until a person resumes it."""
    changed = voided(follow, why, now)
    changed.suspended = why
    return changed


def after_restore(view: View, now: Timestamp) -> list[StackFollow]:
    """Return the follows of a cluster that was restored: a new commit could start a database on an empty volume."""
    return [suspended(follow, _RESTORED, now) for follow in view.stack_follows.values() if not follow.suspended]


def _end(attempt: FollowAttempt, outcome: FollowAttempt.Outcome.ValueType, error: str, now: Timestamp) -> None:
    attempt.outcome, attempt.error = outcome, _line(error, _MAX_ERROR)
    attempt.ended_at.CopyFrom(now)


def _line(text: str, length: int) -> str:
    """Return a short line without control characters: the text comes from a repository or its server."""
    return " ".join("".join(letter if letter.isprintable() else " " for letter in text[:length]).split())
