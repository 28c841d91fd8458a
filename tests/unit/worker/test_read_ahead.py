"""The rest of a process's output is taken from the engine without waiting for a slow reader."""

import asyncio
import os
import time

import pytest
from swarm_worker.engine.read_ahead import ReadAhead

from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long


def stream_of(data):
    reader = asyncio.StreamReader()
    reader.feed_data(data)
    reader.feed_eof()
    return reader


async def all_of(output):
    parts = []
    while data := await output.read(2**16):
        parts.append(data)
    return b"".join(parts)


async def has_ended():
    return False


@pytest.mark.parametrize("is_running", [has_ended, asyncio.Future], ids=["ended", "no answer"])
async def test_the_rest_is_taken_unless_the_engine_says_that_the_process_runs(is_running):
    data = os.urandom(2_000_000)
    reader = stream_of(data)
    async with ReadAhead(reader, is_running) as output:
        first = await output.read(10)
        await until(reader.at_eof, 30)
        assert first + await all_of(output) == data


async def test_after_a_freeze_only_output_that_filled_the_buffers_is_in_doubt():
    async with (
        ReadAhead(stream_of(bytes(100)), has_ended) as short,
        ReadAhead(stream_of(bytes(2_000_000)), has_ended) as long,
    ):
        time.sleep(2)  # noqa: ASYNC251 - the whole worker stands still
        await all_of(short)
        await all_of(long)
    assert long.may_be_cut and not short.may_be_cut
