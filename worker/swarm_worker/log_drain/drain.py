"""Keeps a shipper at work for each log of the node, and saves how far they are."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from swarm_api.log_drain_pb2 import LogDrainProgress
from swarm_api.runtime.uninterrupted import uninterrupted

from swarm_worker.log_drain.cursor import SECOND_NS
from swarm_worker.log_drain.ledger import Ledger
from swarm_worker.log_drain.order import StreamOrder
from swarm_worker.log_drain.receiver import Receiver
from swarm_worker.log_drain.shipper import Pace, Shared, Shipper
from swarm_worker.log_drain.sources import Source
from swarm_worker.tasks.runtime import EngineError

_TURNS, _CHECKS = 4, 8  # at a time
_POLLS_PER_LISTING = 2

ListSources = Callable[[], Awaitable[Mapping[str, Source]]]


class Drain:
    """All sending of one node."""

    def __init__(self, list_sources: ListSources, receiver: Receiver, ledger: Ledger, pace: Pace) -> None:
        self._list_sources = list_sources
        self._ledger = ledger
        turns, checks = asyncio.Semaphore(_TURNS), asyncio.Semaphore(_CHECKS)
        self._shared = Shared(receiver, ledger, turns, checks, StreamOrder(), pace)
        self._shippers: dict[str, Shipper] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._cannot_list = False

    async def run(self, report: Callable[[LogDrainProgress], None]) -> None:
        """Work until cancelled, and report after each listing."""
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    await self._review(group)
                    await asyncio.sleep(_POLLS_PER_LISTING * self._shared.pace.poll_s)
                    await self._save()
                    report(self._progress())
        finally:
            with suppress(OSError):
                self._ledger.save(self._ledger.encoded())

    async def _review(self, group: asyncio.TaskGroup) -> None:
        try:
            sources = await self._list_sources()
        except (EngineError, OSError):
            self._cannot_list = True
            self._ledger.note_error("The logs cannot be listed; check Docker and the node's disk.")
            for shipper in self._shippers.values():
                shipper.failed_reads = 0  # no log is to blame, so each keeps its place in its stream
            return
        self._cannot_list = False
        self._forget_ended(sources)
        for container_id, source in sources.items():
            if container_id in self._shippers:
                self._shippers[container_id].source = source
            elif container_id not in self._ledger.finished:
                shipper = self._shippers[container_id] = Shipper(container_id, source, self._shared)
                self._tasks[container_id] = group.create_task(shipper.run())

    def _forget_ended(self, sources: Mapping[str, Source]) -> None:
        """Forget the logs that are sent or gone. One that went before its end was read leaves a gap."""
        ledger = self._ledger
        for container_id in list(self._shippers):
            if container_id in ledger.finished or container_id not in sources:
                del self._shippers[container_id]
                self._tasks.pop(container_id).cancel()
        for container_id in ledger.bookmarks.keys() - sources.keys():
            ledger.note_gap(ledger.bookmarks.pop(container_id))
        ledger.finished &= {container_id for container_id, source in sources.items() if source.is_final}

    async def _save(self) -> None:
        try:
            # A write that outlived the drain could replace the last one.
            await uninterrupted(asyncio.to_thread(self._ledger.save, self._ledger.encoded()))
        except OSError as error:
            self._ledger.note_error(f"The position cannot be saved ({error.strerror}), so a restart repeats lines.")

    def _progress(self) -> LogDrainProgress:
        shippers, now_ns = self._shippers.values(), time.time_ns()
        oldest_ns = min([now_ns, *(shipper.waiting_since_ns or now_ns for shipper in shippers)])
        progress = LogDrainProgress(
            behind_s=(now_ns - oldest_ns) // SECOND_NS,
            is_failing=self._cannot_list or any(shipper.is_failing for shipper in shippers),
        )
        progress.MergeFrom(self._ledger.progress)
        return progress
