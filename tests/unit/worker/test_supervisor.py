"""The manager is started, started again, found again and stopped. The manager here is a shell script."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from swarm_worker.node import supervisor
from swarm_worker.node.supervisor import Process, Supervisor

from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

STEADY = "echo serving; while :; do sleep 0.1; done"


@contextlib.asynccontextmanager
async def supervised(
    folder: Path, script: str = STEADY, *, leave: bool = False, is_serving=lambda: False
) -> AsyncIterator[Supervisor]:
    """A supervisor at work; unless it is to `leave` its manager, that ends too, also when the test fails."""
    kept = Supervisor(["sh", "-c", script], folder / "log" / "manager.log", folder / "manager.pid", is_serving)
    running = asyncio.create_task(kept.run())
    try:
        yield kept
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        if not leave:
            await kept.stop()


def pid_of(folder: Path) -> int:
    try:
        return int((folder / "manager.pid").read_text())
    except (FileNotFoundError, ValueError):
        return 0


async def test_it_runs_and_its_words_are_kept(tmp_path: Path) -> None:
    async with supervised(tmp_path) as kept:
        await until(lambda: kept.last_words() == "serving")
        assert kept.state == "running"
        await kept.stop()
        assert Process.of(pid_of(tmp_path)) is None


async def test_one_that_is_killed_is_started_again(tmp_path: Path) -> None:
    async with supervised(tmp_path) as kept:
        await until(lambda: pid_of(tmp_path) > 0)
        first = pid_of(tmp_path)
        os.kill(first, signal.SIGKILL)
        await until(lambda: pid_of(tmp_path) not in (0, first))
        await kept.stop()


async def test_one_that_cannot_start_tells_why(tmp_path: Path) -> None:
    async with supervised(tmp_path, "echo the disk is full >&2; exit 3") as kept:
        await until(lambda: kept.state.startswith("restarting"))
        assert kept.state == "restarting: exited with code 3; the disk is full"


@pytest.mark.parametrize(
    ("script", "problem"),
    [
        ("echo 'swarm-manager: the journal is damaged' >&2; exit 1", "The journal is damaged."),
        ("echo Traceback; echo 'KeyError: 7'; exit 1", "KeyError: 7."),
        (
            r"""printf %s '{"event": "it failed", "exception": "Traceback\nLost: entry 9"}'; echo; exit 70""",
            "It failed: Lost: entry 9.",
        ),
        ("echo serving; kill -9 $$", "It was killed by signal 9: 'dmesg' shows whether the machine ran out of memory."),
    ],
)
async def test_the_cause_of_repeated_failures_is_its_problem(tmp_path: Path, script: str, problem: str) -> None:
    async with supervised(tmp_path, script) as kept:
        await until(lambda: bool(kept.problem))
        assert kept.problem == problem


async def test_a_single_failure_is_no_problem(tmp_path: Path) -> None:
    async with supervised(tmp_path, f"mkdir {tmp_path}/once && exit 1; {STEADY}") as kept:
        await until(lambda: kept.last_words() == "serving")
        assert kept.problem == ""


async def test_the_cause_of_a_single_failure_is_kept_for_a_manager_that_then_waits_for_its_key(tmp_path):
    async with supervised(tmp_path, f"mkdir {tmp_path}/once && echo damaged && exit 1; {STEADY}") as kept:
        await until(lambda: kept.last_words() == "serving")
        assert kept.last_failure == "Damaged."


async def test_the_problem_stays_until_the_manager_serves(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "SETTLE_S", 0.01)
    script = f"test -e {tmp_path}/repaired || {{ echo damaged; exit 1; }}; {STEADY}"
    async with supervised(tmp_path, script, is_serving=(tmp_path / "socket").exists) as kept:
        await until(lambda: bool(kept.problem))
        (tmp_path / "repaired").touch()
        await until(lambda: kept.last_words() == "serving")
        assert kept.problem == "Damaged."
        (tmp_path / "socket").touch()
        await until(lambda: not kept.problem)


async def test_a_new_daemon_finds_the_manager_that_still_runs(tmp_path: Path) -> None:
    async with supervised(tmp_path, leave=True) as kept:
        await until(lambda: kept.last_words() == "serving")  # the kernel shows no command line before that
    first = pid_of(tmp_path)
    assert Process.of(first) is not None, "the manager outlives its daemon"
    async with supervised(tmp_path) as again:
        await until(lambda: again.state == "running")
        assert pid_of(tmp_path) == first
        os.kill(first, signal.SIGKILL)
        await until(lambda: pid_of(tmp_path) != first)
        await again.stop()


async def test_another_program_with_the_old_number_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "manager.pid").write_text(str(os.getpid()))
    async with supervised(tmp_path) as kept:
        await until(lambda: pid_of(tmp_path) not in (0, os.getpid()))
        await kept.stop()


async def test_one_that_ignores_sigterm_is_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "STOP_GRACE_S", 0.2)
    async with supervised(tmp_path, "trap '' TERM; echo deaf; while :; do sleep 0.1; done") as kept:
        await until(lambda: kept.last_words() == "deaf")
        pid = pid_of(tmp_path)
        await kept.stop()
        await until(lambda: Process.of(pid) is None)


async def test_a_manager_of_another_version_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with supervised(tmp_path, leave=True) as kept:
        await until(lambda: kept.last_words() == "serving")
    first = pid_of(tmp_path)
    monkeypatch.setattr(supervisor, "VERSION", "9.9.9")
    async with supervised(tmp_path):
        await until(lambda: pid_of(tmp_path) not in (0, first))
        assert Process.of(first) is None
