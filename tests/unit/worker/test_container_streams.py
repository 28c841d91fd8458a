"""The streams of processes in containers, between the caller and the engine."""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator

import pytest
from swarm_api.containers_pb2 import ExecStart, ProcessInput, TerminalSize
from swarm_worker.engine.frames import demultiplexed
from swarm_worker.rpc.streams import Input
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.worker.waiting import until


def frame(stream: int, data: bytes) -> bytes:
    return struct.pack(">BxxxI", stream, len(data)) + data


@pytest.mark.parametrize("step", [1, 3, 8, 9, 1000])
async def test_frames_are_taken_apart_however_they_arrive(step: int) -> None:
    sent = [(1, b"one"), (1, b""), (2, b"two" * 7), (1, b"three"), (1, b"four")]
    raw = b"".join(frame(*one) for one in sent)
    reader = asyncio.StreamReader()
    received = {1: b"", 2: b""}

    async def feed() -> None:
        for start in range(0, len(raw), step):
            reader.feed_data(raw[start : start + step])
            await asyncio.sleep(0)
        reader.feed_eof()

    feeding = asyncio.create_task(feed())
    async for stream, data in demultiplexed(reader):
        received[stream] += data
    await feeding
    assert received == {1: b"onethreefour", 2: b"two" * 7}


async def fed(start: ExecStart, *inputs: ProcessInput) -> tuple[bytes, bool, list[int]]:
    """What the process received until its input ended, whether the caller detached, and the sizes of its terminal."""
    ours, theirs = socket.socketpair()
    reader, other = await asyncio.open_connection(sock=theirs)
    unread, writer = await asyncio.open_connection(sock=ours)
    rows: list[int] = []
    refusals = [RefusedError("no running process")]

    async def resize(size: TerminalSize) -> None:
        if refusals:
            raise refusals.pop()
        rows.append(size.rows)

    async def each() -> AsyncIterator[ProcessInput]:
        for one in inputs:
            yield one

    async with Input(each(), writer, resize, start) as given:
        received = await reader.read()
        await until(lambda: bool(rows) == start.HasField("terminal"))
    writer.close()
    other.close()
    assert not await unread.read()
    return received, given.detached, rows


async def test_the_end_of_the_callers_input_is_the_end_of_the_processs() -> None:
    assert await fed(ExecStart(stdin=True), ProcessInput(stdin=b"a"), ProcessInput(stdin=b"b")) == (b"ab", False, [])


async def test_the_detach_keys_count_on_a_terminal_only_also_one_by_one() -> None:
    typed = ProcessInput(stdin=b"ls\x10"), ProcessInput(stdin=b"\x11")
    assert await fed(ExecStart(stdin=True), *typed) == (b"ls\x10\x11", False, [])
    terminal = ExecStart(stdin=True, terminal=TerminalSize(rows=24, columns=80))
    assert await fed(terminal, *typed) == (b"ls\x10", True, [24])
