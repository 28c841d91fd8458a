"""Commands whose users are gone end, and no other process does."""

import asyncio
import signal
from pathlib import Path

import pytest
from swarm_worker.rpc.hang_up import hang_up, mark


@pytest.mark.parametrize(
    ("trap", "suffix", "ended_by"),
    [("true", "", signal.SIGHUP), ("trap '' HUP", "", signal.SIGKILL), ("true", "0", 0)],
    ids=["hung up", "ignores that", "a later process with its number"],
)
async def test_how_a_command_ends(tmp_path: Path, trap: str, suffix: str, ended_by: int) -> None:
    command = ("env", "--default-signal=HUP", "sh", "-c", f"{trap}; echo on; read line; true")
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, start_new_session=True)
    await process.stdout.readline()
    file = mark(tmp_path, process.pid)
    file = file.rename(f"{file}{suffix}")
    await hang_up(file, grace_s=0)
    process.stdin.close()
    assert await process.wait() == -ended_by
    assert not file.exists()
