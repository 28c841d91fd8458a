"""The streams that are open, so that each ends when its caller may no longer have it.

Theory of operation
    A call is admitted once, but a stream may then last for days.  Callers lose a permission only by a commit, and only
    by few of them (`concerns_callers`).  After such a commit all open streams are admitted again (`review`), also those
    on which nothing is sent.  One that is not ends with the reason.

    A manager that is cut off from the leader does not see such a commit.  So it ends people's streams after a while;
    they continue on another manager.  Root on the manager's machine keeps its own, and RPCs with the option
    `without_quorum` go on.

    Admission only asks whether the caller may do such a thing to any object.  A stream that is about one object adds
    the question whether the caller may still do it to that one (`OpenStream.checks`).
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

from swarm_api.kinds import CLUSTER, GROUP, NODE, ROLE, USER
from swarm_api.objects_pb2 import Cluster, Group, Node, Role, User

from swarm_manager.core.state.diff import Event
from swarm_manager.errors import ManagerError, NotLeaderError, RefusedError, TooOldError
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.permissions import Rule
from swarm_manager.store.interface import Store

#: So often without a leader, looking once a second, streams of people end.  An election takes less.
LOOKS_WITHOUT_LEADER = 5

#: Streams of one node or user at a time.  A node needs one for each command, log or connection of people on it.
MAX_STREAMS = 2000

#: The kinds of the changes for which `concerns_callers` can hold.
KINDS_OF_CALLERS = (CLUSTER, NODE, USER, GROUP, ROLE)

Admit = Callable[[Caller, Rule], Awaitable[object]]


@dataclass(eq=False, slots=True)
class OpenStream:
    """One stream.  Its servicer runs in `task` whenever it is not suspended by a message that is being sent.

    `over` is set at once, so that what the caller started ends also when the caller never takes that message.
    """

    caller: Caller
    rule: Rule
    task: "asyncio.Task[object]"
    is_sending: bool = False
    ended: ManagerError | None = None
    over: asyncio.Event = field(default_factory=asyncio.Event)
    #: Raise a ManagerError when the stream must end.  They run when permissions have changed, in another task, where
    #: `auth.caller()` is this stream's caller as the state then has it.
    checks: list[Callable[[], object]] = field(default_factory=list)

    def end(self, reason: ManagerError) -> None:
        """End the stream, at the latest when the message that is being sent has been taken."""
        if self.ended is None:
            self.ended = reason
            self.over.set()
            if not self.is_sending:
                self.task.cancel()

    def sent(self) -> None:
        """Continue after a message; raises the reason when the stream has been ended meanwhile."""
        self.is_sending = False
        if self.ended is not None:
            raise self.ended


_current: ContextVar[OpenStream] = ContextVar("stream")


def open_stream() -> OpenStream:
    """The stream that is served in this task."""
    return _current.get()


class OpenStreams:
    """All streams of a manager."""

    def __init__(self, admit: Admit) -> None:
        """`admit` raises a ManagerError when a caller may not, or no longer, make such a call."""
        self._admit = admit
        self._open: set[OpenStream] = set()
        self._count_of: Counter[str] = Counter()  # by the caller's id
        self._looks_without_leader = 0

    @contextmanager
    def entered(self, caller: Caller, rule: Rule) -> Iterator[OpenStream]:
        """A stream that is served in the current task; a ManagerError when it is ended, or one too many."""
        if self._count_of[caller.id] >= MAX_STREAMS and not caller.is_local_root:
            raise RefusedError(
                f"{MAX_STREAMS} streams of {caller.id} are open on this manager, which is the most; close one."
            )
        task = asyncio.current_task()
        assert task is not None
        stream = OpenStream(caller, rule, task)
        self._open.add(stream)
        self._count_of[caller.id] += 1
        _current.set(stream)
        try:
            yield stream
        except asyncio.CancelledError:
            if stream.ended is None:
                raise
            task.uncancel()
            raise stream.ended from None
        finally:
            self._open.discard(stream)
            self._count_of[caller.id] -= 1
            if not self._count_of[caller.id]:
                del self._count_of[caller.id]

    async def review(self) -> None:
        """End the streams that would not be admitted now."""
        for stream in list(self._open):
            try:
                await self._admit(stream.caller, stream.rule)
                for check in stream.checks:
                    check()
            except ManagerError as error:
                stream.end(error)

    def look_for_leader(self, store: Store) -> None:
        """End people's streams when no leader has been known for too long; called once a second."""
        self._looks_without_leader = 0 if store.raft.leader_id else self._looks_without_leader + 1
        if self._looks_without_leader < LOOKS_WITHOUT_LEADER:
            return
        for stream in list(self._open):
            if stream.rule.permission and not (stream.rule.without_quorum or stream.caller.is_local_root):
                stream.end(NotLeaderError("This manager has lost contact with the leader; start again on another one."))

    async def follow(self, store: Store) -> None:
        """Review the streams after each commit that may concern them; runs until cancelled."""
        while True:
            index = store.snapshot.index  # read first: a commit may come during the review
            await self.review()
            try:
                async for batches in store.follow(index, about=KINDS_OF_CALLERS):
                    if any(concerns_callers(event) for batch in batches for event in batch.events):
                        await self.review()
            except TooOldError:
                continue  # the state jumped: everything may have changed


def concerns_callers(event: Event) -> bool:
    """Whether a change may take away what someone may do."""
    if isinstance(event.old, Node):
        return not isinstance(event.new, Node) or event.new.role != event.old.role
    return isinstance(event.old, Cluster | User | Group | Role)
