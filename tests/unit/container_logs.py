"""Logs of containers as Docker keeps them and nodes send them, for tests."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.containers_pb2 import LogChunk, LogRead, NodeUsage, ReadLogsRequest, ReadLogsResponse
from swarm_api.log_drain_pb2 import NodeLogDrain
from swarm_api.node_volumes_pb2 import MountSources, PreviewFilesRequest
from swarm_api.volumes_pb2 import RestoreVolumeRequest
from swarm_manager.errors import ManagerError
from swarm_worker.logs.listing import LIST_KEPT_LOGS, LogListing
from swarm_worker.manager_link.tunnels import call_method
from swarm_worker.rpc.file_previews import preview
from swarm_worker.rpc.log_search import matching_lines
from swarm_worker.volumes.staging import Staging
from swarm_worker.volumes.uploaded_files import keep_upload

from tests.unit.engines_with_images import EnginesWithImages

STDOUT, STDERR = 1, 2
_START_NS = 1_800_000_000 * 10**9


@dataclass(frozen=True)
class Frame:
    """What a container wrote, or a part of it."""

    at_ns: int  # since some day in 2027
    text: bytes
    stream: int = STDOUT

    @property
    def at(self) -> bytes:
        """The time, as Docker writes it."""
        seconds, nanos = divmod(_START_NS + self.at_ns, 10**9)
        return Timestamp(seconds=seconds).ToJsonString()[:-1].encode() + b".%09dZ" % nanos

    def encoded(self) -> bytes:
        """The frame in Docker's framing."""
        content = self.at + b" " + self.text
        return bytes((self.stream, 0, 0, 0)) + len(content).to_bytes(4, "big") + content


def encoded(frames: Iterable[Frame]) -> bytes:
    """Frames, one after the other."""
    return b"".join(frame.encoded() for frame in frames)


def wanted(frames: Iterable[Frame], read: LogRead) -> list[Frame]:
    """The frames that Docker gives for such a request."""
    since_ns = read.since.ToNanoseconds() - _START_NS if read.HasField("since") else 0
    left_out = {STDOUT} if read.without_stdout else {STDERR} if read.without_stderr else set()
    found = [frame for frame in frames if frame.stream not in left_out]
    if read.HasField("tail"):
        found = found[-read.tail :] if read.tail else []
    return [frame for frame in found if frame.at_ns >= since_ns]


@dataclass
class LoggingNodes:
    """`dispatcher.tunnels.NodeCalls` to nodes that have logs and usage only.  It belongs to the event loop."""

    frames: dict[str, list[Frame]] = field(default_factory=dict)  # by task
    ended: set[str] = field(default_factory=set)  # tasks whose containers have
    failures: dict[str, list[ManagerError]] = field(default_factory=dict)  # by task; for the next calls, one each
    engines: EnginesWithImages = field(default_factory=EnginesWithImages)
    reads: list[LogRead] = field(default_factory=list)
    usage: dict[str, NodeUsage] = field(default_factory=dict)  # by node
    mount_sources: dict[str, MountSources | None] = field(default_factory=dict)  # by node; None: it does not answer
    kept: dict[str, Path | None] = field(default_factory=dict)  # by node, its folder; None: it does not answer
    listings: list[str] = field(default_factory=list)  # the nodes that were asked for their kept logs
    volume_folder: Callable[[str, str], Path] | None = None  # by node and volume
    _changed: asyncio.Event = field(default_factory=asyncio.Event)

    def write(self, task_id: str, *frames: Frame) -> None:
        """Have the task's container write."""
        self.frames.setdefault(task_id, []).extend(frames)
        self.notify()

    def end(self, *task_ids: str) -> None:
        """Have containers end."""
        self.ended.update(task_ids)
        self.notify()

    def notify(self) -> None:
        """Wake those that follow a log."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        """Answer ReadLogs, ReadNodeLogs, WatchUsage, and what `engines` does."""
        del over
        if hasattr(self.engines, method):
            yield (await getattr(self.engines, method)(requests)).SerializeToString()
            return
        if method == "InspectMountSources":
            if (sources := self.mount_sources.get(node_id, MountSources())) is not None:
                yield sources.SerializeToString()
            return
        if method == "PreviewFiles":
            asked = PreviewFilesRequest.FromString(b"".join([part async for part in requests]))
            folder = self.volume_folder and self.volume_folder(node_id, asked.volume)
            yield preview(folder, asked).SerializeToString() if folder else b""
            return
        if method == "RestoreVolume":
            await self._restore(node_id, requests)
            yield b""
            return
        if method == "ReadLogDrain":
            yield NodeLogDrain(state="sending", progress={"sent_lines": 7}).SerializeToString()
            return
        if method == "WatchUsage":
            while True:
                changed = self._changed
                yield self.usage[node_id].SerializeToString()
                await changed.wait()
        if method == "ListKeptLogs":
            async for part in self._listing(node_id, requests):
                yield part
            return
        assert method in ("ReadLogs", "ReadNodeLogs")
        read = ReadLogsRequest.FromString(await anext(requests)).read
        self.reads.append(read)
        if self.failures.get(read.log):
            raise self.failures[read.log].pop(0)
        async for frames in matching_lines(self._frames, read) if read.grep else self._frames(read):
            yield ReadLogsResponse(chunk=LogChunk(log=read.log, frames=frames)).SerializeToString()

    async def _listing(self, node_id: str, requests: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        self.listings.append(node_id)
        if folder := self.kept.get(node_id):
            async for part in call_method(LogListing(folder, []), LIST_KEPT_LOGS, requests):
                yield part
        elif node_id in self.kept:
            await asyncio.Event().wait()

    async def _restore(self, node_id, requests):
        first = RestoreVolumeRequest.FromString(await anext(requests))
        staging = Staging(self.volume_folder(node_id, first.volume), "restoring")
        async for request in requests:
            staging.write(RestoreVolumeRequest.FromString(request).chunk)
        if first.upload_id:
            keep_upload(staging, first.upload_id)
        else:
            staging.publish()

    async def _frames(self, read: LogRead) -> AsyncIterator[bytes]:
        sent = 0
        while True:
            changed = self._changed
            found = wanted(self.frames.get(read.log, ()), read)
            for frame in found[sent:]:
                sent += 1
                yield frame.encoded()
            if not read.follow or read.log in self.ended:
                return
            await changed.wait()
            if self.failures.get(read.log):
                raise self.failures[read.log].pop(0)
