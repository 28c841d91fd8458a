"""What the audit log says of people's use of containers and images: who began what, and how it ended."""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from functools import partial
from weakref import WeakValueDictionary

import structlog
from swarm_api.kinds import Stored
from swarm_api.objects_pb2 import Task
from swarm_api.runtime.background_tasks import BackgroundTasks

from swarm_manager.audit import records
from swarm_manager.rpc.auth import Caller, caller, method
from swarm_manager.rpc.budget import Buckets
from swarm_manager.store.interface import Store

#: Has the leader add records to the audit log, and returns when they are committed.
Record = Callable[[list[bytes]], Awaitable[object]]

_RECORD_AGAIN_S = 600.0
_BURST_PER_S = 1 / 60
_PROGRAM = re.compile(r"[\w.+-]+")
_log = structlog.get_logger("containers")


class UseAudit:
    """Records calls that use objects without changing the state."""

    def __init__(self, store: Store, record: Record) -> None:
        self._store = store
        self._record = record
        self._background = BackgroundTasks()
        self._bursts = Buckets()
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by the caller's id
        self._repeats_until: dict[tuple[str, str, str, str], float] = {}  # by caller, verb, program and object

    @asynccontextmanager
    async def recorded(
        self, *things: Stored, verb: str, program: str = "", hides_error: bool = False
    ) -> AsyncIterator[None]:
        """Record what the caller of the current RPC does with these objects before it begins, and later how it ended.

        `program` is what it runs or connects to, or the image.  `hides_error`: its errors may quote passwords.
        """
        began = time.monotonic()
        text = partial(self._text, caller(), method(), things, verb, program)
        await self._record([text()])
        ended = "by the caller"
        try:
            yield
            ended = "finished"
        except Exception as error:
            ended = "failed" if hides_error else str(error)
            raise
        finally:
            # The caller may be gone, and its task with it.
            self._background.start(self._record_end(text(f"{ended} after {time.monotonic() - began:.0f} s")))

    @asynccontextmanager
    async def recorded_sparingly(
        self, *things: Stored, verb: str, program: str = "", burst: int = 0
    ) -> AsyncIterator[None]:
        """As `recorded`, for calls that come in numbers and must not push other records out of the log.

        After `burst` of a caller's calls, one that repeats what was recorded within ten minutes gets no record.
        With a burst, all tasks of a service count as one: there may be thousands.
        """
        who = caller().id
        ids = [thing.service_id if burst and isinstance(thing, Task) else thing.id for thing in things]
        uses = [(who, verb, program, one) for one in ids or [""]]
        is_free = bool(burst) and self._bursts.try_take(who, burst, _BURST_PER_S)
        async with AsyncExitStack() as stack:
            async with nullcontext() if is_free else self._turns.setdefault(who, asyncio.Lock()):
                now = time.monotonic()
                if is_free or any(self._repeats_until.get(use, now) <= now for use in uses):
                    await stack.enter_async_context(self.recorded(*things, verb=verb, program=program))
                    recent = {use: until for use, until in self._repeats_until.items() if until > now}
                    self._repeats_until = recent | dict.fromkeys(uses, now + _RECORD_AGAIN_S)
            yield

    async def _record_end(self, text: bytes) -> None:
        try:
            await self._record([text])
        except Exception as error:  # noqa: BLE001 - the log keeps what the state cannot
            _log.warning("the end of a call is missing in the audit log", why=str(error), record=text.decode())

    def _text(self, who: Caller, rpc: str, things: Sequence[Stored], verb: str, program: str, ended: str = "") -> bytes:
        view, manager_id = self._store.snapshot, self._store.raft.node_id
        return records.of_use(who, rpc, things, verb, view, manager_id, program=program, ended=ended)


def program_name(command: Sequence[str]) -> str:
    """The program that a command runs, without anything that may be a password."""
    found = _PROGRAM.match(command[0].rpartition("/")[2]) if command else None
    return found[0] if found else ""
