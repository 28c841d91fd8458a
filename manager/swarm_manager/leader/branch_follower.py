"""Reads the branches that stacks follow, and has each new head deployed (`core/follows/attempts.py`)."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from pathlib import Path
from typing import Protocol, TypeVar

import structlog
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import BRANCH_VARIABLE
from swarm_api.follow_state_pb2 import FollowAttempt, SkippedBranch, StackFollow
from swarm_api.kinds import CLUSTER, STACK_FOLLOW, name_of

from swarm_manager import git_checkout
from swarm_manager.control.previews import clear_preview, remove_preview, start_preview
from swarm_manager.core.follows import attempts, previews
from swarm_manager.core.follows.rights import login_of, why_not_allowed
from swarm_manager.core.follows.status import failure_of
from swarm_manager.core.state.previews import live_previews_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import JournalFullError, ManagerError, UnavailableError
from swarm_manager.git_checkout import CheckoutError, Deployed, Head, Remote
from swarm_manager.leader.jobs import Job, Jobs, commit, is_temporary
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_log = structlog.get_logger("follows")
_READS_AT_ONCE, _ATTEMPTS_AT_ONCE = 8, 2
_MAX_LOG = 32_000  # characters
_BUG = "The manager failed on it because of a bug; its log has the details."

#: Serves the door on a socket, for the attempt with this number of the follow with this id.
Serve = Callable[[str, int, Path], AbstractAsyncContextManager[None]]
_Key = tuple[str, int]  # a follow's id and generation
_Step = Callable[[StackFollow, Timestamp], StackFollow]
_Answer = TypeVar("_Answer")


class Git(Protocol):
    """What is needed of `git_checkout`. All calls raise CheckoutError."""

    async def head_of(self, remote: Remote, /) -> Head:
        """Return the head of the branch."""

    async def heads_of(self, remote: Remote, /) -> Mapping[str, str]:
        """Return the commits of all branches, by their names."""

    async def deploy_head(
        self,
        remote: Remote,
        stack: str,
        path: str,
        variables: Mapping[str, str],
        serve: Callable[[Path], AbstractAsyncContextManager[None]],
        on_commit: Callable[[str, str], Awaitable[None]],
        on_output: Callable[[str], None],
        /,
    ) -> Deployed:
        """Fetch the head, and build and deploy it through the socket."""


class BranchFollower:
    """The leader's loop. It does nothing while no stack follows a repository."""

    def __init__(self, store: Store, serve: Serve, git: Git = git_checkout) -> None:
        self._store = store
        self._serve = serve
        self._git = git
        self._reads = asyncio.Semaphore(_READS_AT_ONCE)
        self._attempts = asyncio.Semaphore(_ATTEMPTS_AT_ONCE)
        self._attempts_of_previews = asyncio.Semaphore(1)  # so that no branch holds up the deploys of other stacks
        self._moved: set[_Key] = set()  # the previews for which a listing has shown a commit to deploy
        self._reports: dict[str, FollowAttempt] = {}

    def running_attempt(self, follow_id: str) -> FollowAttempt | None:
        """Return the number and the log so far of the follow's attempt, while its process runs here."""
        return self._reports.get(follow_id)

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        due_s: dict[_Key, float] = {}

        async def work(key: _Key) -> None:
            await self.check(term, key)
            follow = self._store.snapshot.stack_follows.get(key[0], StackFollow())
            due_s[key] = time.monotonic() + attempts.pause_s(follow)

        async with self._store.subscribe(STACK_FOLLOW, CLUSTER) as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[_Key] = Jobs(group, changes.wake)
            while True:
                view, now_s, running = self._store.snapshot, time.monotonic(), jobs.running
                active = {
                    _key(follow): follow for follow in view.stack_follows.values() if attempts.is_active(view, follow)
                }
                for key in due_s.keys() - active.keys():
                    del due_s[key]
                for key in self._moved - running:
                    due_s.pop(key, None)
                self._moved &= running
                wanted: dict[_Key, Job] = {
                    key: partial(work, key)
                    for key, follow in active.items()
                    if key in running or follow.is_requested or due_s.get(key, now_s) <= now_s
                }
                jobs.keep(wanted)
                await changes.wait(min((due_s[key] - now_s for key in active.keys() - wanted.keys()), default=None))

    async def check(self, term: int, key: _Key) -> None:
        """Do what one follow needs now."""
        if (follow := self._present(key)) is None:
            return
        if follow.spec.HasField("previews"):
            await self._check_branches(term, follow)
        elif follow.preview.is_ending:
            await self._clear(term, follow)
        else:
            await self._check_head(term, key)

    async def _check_branches(self, term: int, follow: StackFollow) -> None:
        """List the branches, remove the previews of those that are gone, and give new ones theirs."""
        async with self._reads:
            heads = await self._read(term, follow, self._git.heads_of)
        if heads is None:
            return
        store, skipped = self._store, []
        for preview in live_previews_of(store.snapshot, follow):
            branch = preview.spec.branch
            if branch in heads:
                if attempts.is_due(preview, heads[branch]) and preview.attempt.outcome != attempts.INTERRUPTED:
                    self._moved.add(_key(preview))
            elif (reason := await _refusal_of(remove_preview(store, follow, preview.id))) is not None:
                skipped.append(SkippedBranch(branch=branch, reason=f"It is gone, but its preview stays. {reason}"))
        for branch in previews.branches_without_preview(store.snapshot, follow, heads):
            reason = previews.why_no_preview(store.snapshot, follow, branch)
            reason = reason or await _refusal_of(start_preview(store, follow, branch))
            if reason is not None:
                skipped.append(SkippedBranch(branch=branch, reason=reason))
        await self._record(
            term, _key(follow), lambda stored, _: previews.with_listing(stored, skipped, is_answer=follow.is_requested)
        )

    async def _clear(self, term: int, preview: StackFollow) -> None:
        if (reason := await _refusal_of(clear_preview(self._store, preview))) is not None:
            await self._record_fault(term, preview, reason, is_outage=False)

    async def _check_head(self, term: int, key: _Key) -> None:
        """Read the head of one follow, and deploy it if that is due."""
        async with self._reads:
            follow = self._present(key)
            head = None if follow is None else await self._read(term, follow, self._git.head_of)
        follow = self._present(key)
        if follow is None or head is None:
            return

        def begin(stored: StackFollow, now: Timestamp) -> StackFollow:
            return attempts.with_head(stored, head.branch, head.commit, now, failure_of(self._store.snapshot, stored))

        number = follow.attempt.number + 1
        await self._record(term, key, begin)
        follow = self._present(key)
        if follow is not None and attempts.is_running(follow, number):
            await self._attempt(term, follow)

    async def _read(
        self, term: int, follow: StackFollow, ask: Callable[[Remote], Awaitable[_Answer]]
    ) -> _Answer | None:
        """Return the repository's answer; None after recording why it cannot be read."""
        error, is_outage = why_not_allowed(self._store.snapshot, follow), False
        if error is None:
            try:
                return await ask(self._remote(follow, follow.spec.branch))
            except CheckoutError as failure:
                error, is_outage = str(failure), failure.is_outage
            except Exception:  # noqa: BLE001 - one repository must not take the leader down
                _log.exception("the head of a branch could not be read", stack=name_of(follow))
                error, is_outage = _BUG, True
        await self._record_fault(term, follow, error, is_outage=is_outage)
        return None

    async def _record_fault(self, term: int, follow: StackFollow, error: str, *, is_outage: bool) -> None:
        await self._record(
            term,
            _key(follow),
            lambda stored, now: attempts.with_fault(
                stored, error, now, is_outage=is_outage, is_answer=follow.is_requested
            ),
        )

    async def _attempt(self, term: int, follow: StackFollow) -> None:
        report = self._reports[follow.id] = FollowAttempt(number=follow.attempt.number)
        turns = self._attempts_of_previews if follow.HasField("preview") else self._attempts
        variables = previews.variables_of(self._store.snapshot, follow)
        values = [value for name, value in variables.items() if name != BRANCH_VARIABLE]
        if turns.locked():
            report.log = "Waiting for the deploys of other stacks.\n"
        try:
            async with turns:
                warnings = await self._deploy(term, follow, variables, report)
            await self._record(
                term, _key(follow), lambda stored, now: attempts.ended(stored, report, now, warnings, values)
            )
        finally:
            if self._reports.get(follow.id) is report:
                del self._reports[follow.id]

    async def _deploy(
        self, term: int, follow: StackFollow, variables: Mapping[str, str], report: FollowAttempt
    ) -> Sequence[str]:
        """Run the attempt's process, and return its warnings. `report` gets its log, and why it has not deployed."""

        async def on_commit(commit_id: str, subject: str) -> None:
            await self._record(
                term, _key(follow), lambda stored, _: attempts.with_commit(stored, report.number, commit_id, subject)
            )

        def on_output(text: str) -> None:
            whole = report.log + text.encode(errors="replace").decode()
            report.log = whole[-_MAX_LOG:]
            report.log_offset += max(len(whole) - _MAX_LOG, 0)

        report.outcome, report.error = attempts.INTERRUPTED, "Its process ended without deploying."
        if (refusal := why_not_allowed(self._store.snapshot, follow)) is not None:  # it may have waited for its turn
            report.error = refusal
            return ()
        remote, spec = self._remote(follow, follow.attempt.branch), follow.spec
        serve = partial(self._serve, follow.id, report.number)
        try:
            deployed = await self._git.deploy_head(
                remote, name_of(follow), spec.path, variables, serve, on_commit, on_output
            )
        except CheckoutError as error:
            report.outcome = attempts.INTERRUPTED if error.is_outage else attempts.FAILED
            report.error = str(error).encode(errors="replace").decode()
        except (UnavailableError, JournalFullError):
            raise
        except Exception:  # noqa: BLE001 - likewise
            _log.exception("a commit could not be deployed", stack=name_of(follow))
            report.error = _BUG
        else:
            return deployed.warnings
        return ()

    def _remote(self, follow: StackFollow, branch: str) -> Remote:
        return Remote(follow.spec.url, branch, login_of(self._store.snapshot, follow), follow.spec.host_keys)

    def _present(self, key: _Key) -> StackFollow | None:
        """Return the follow, unless a person has removed, changed or suspended it since the work began."""
        view = self._store.snapshot
        follow = view.stack_follows.get(key[0])
        return follow if follow is not None and _key(follow) == key and attempts.is_active(view, follow) else None

    async def _record(self, term: int, key: _Key, step: _Step) -> None:
        def decide(_: View, changes: ChangeSetBuilder) -> None:
            stored = self._present(key)
            if stored is not None and (changed := step(stored, changes.now)) != stored:
                changes.update(changed)

        await commit(self._store, term, decide)


async def _refusal_of(step: Awaitable[None]) -> str | None:
    """Take a step with one preview, and return why it is refused. That must not hold up the others."""
    try:
        await step
    except ManagerError as error:
        if is_temporary(error):
            raise
        return str(error)
    return None


def _key(follow: StackFollow) -> _Key:
    return follow.id, follow.generation
