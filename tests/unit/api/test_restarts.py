"""A thread or loop that dies is started again, and remembered for a while."""

import asyncio
import threading

import pytest
from swarm_api.runtime import _restarts
from swarm_api.runtime._restarts import Backoff, contained, keep_running, recent_failures, start_thread


@pytest.fixture
def _short_pauses(monkeypatch):
    monkeypatch.setattr(_restarts, "FIRST_PAUSE_S", 0.001)


@pytest.mark.usefixtures("_short_pauses")
@pytest.mark.parametrize(
    ("error", "shown"),
    [
        (ValueError("two\nlines\x1b"), "ValueError: two lines"),
        (ExceptionGroup("group", [KeyError("inner")]), "KeyError: 'inner'"),
        (asyncio.CancelledError(), "CancelledError"),  # as gRPC raises it when a channel closes
        (ValueError("x" * 9000 + "\udcff"), "ValueError: " + "x" * 188),
    ],
)
async def test_a_loop_starts_again_until_it_returns(error, shown, caplog):
    caplog.set_level("CRITICAL", "restarts")  # xdist cannot pass on a captured log that has a surrogate
    errors = [error, error]

    async def loop():
        if errors:
            raise errors.pop()

    await keep_running("part", loop)
    assert not errors
    assert recent_failures() == {"part": shown}


async def test_a_loop_that_fails_as_it_is_cancelled_stays_ended():
    started = asyncio.Event()

    async def loop():
        started.set()
        try:
            await asyncio.Event().wait()
        finally:
            raise ValueError("in its cleanup")

    running = asyncio.create_task(keep_running("part", loop))
    await started.wait()
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running


@pytest.mark.usefixtures("_short_pauses")
def test_a_thread_starts_again():
    errors, has_worked = [OSError("twice"), OSError("once")], threading.Event()

    def work():
        if errors:
            raise errors.pop()
        has_worked.set()

    start_thread("part", work)
    assert has_worked.wait(15)
    assert recent_failures() == {"part": "OSError: twice"}


def test_the_pause_grows_up_to_a_limit_and_is_short_again_after_a_long_run():
    backoff = Backoff()
    assert [backoff.after_run_of(1) for _ in range(8)] == [0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10, 10]
    assert backoff.after_run_of(3600) == 0.2


def test_a_failure_that_repeats_is_logged_once_and_is_not_shown_for_ever(monkeypatch, caplog):
    monkeypatch.setattr(_restarts, "_LOG_AGAIN_S", 3600)
    for _ in range(3):
        with contained("part", "task 7"):
            raise ValueError("odd")
    assert [record.exc_info[0] for record in caplog.records] == [ValueError]
    assert recent_failures() == {"part": "task 7: ValueError: odd"}
    monkeypatch.setattr(_restarts, "SHOWN_S", 0)
    assert recent_failures() == {}
