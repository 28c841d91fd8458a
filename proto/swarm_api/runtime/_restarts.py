"""Keeps the parts of a daemon alive, and remembers which of them have failed.

A *part* is a long-lived thread or loop, with a name that people read in `status`. One that raises is logged and started
again, after a pause that grows. Within a part, `contained` keeps one object's failure from the work on the others.

The failures belong to the process, as its log does. This module logs through the standard library, because the resolver
does without structlog.
"""

import asyncio
import logging
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass

from swarm_api.runtime.cancellation import reraise_if_cancelled

FIRST_PAUSE_S = 0.2
LONGEST_PAUSE_S = 10.0
SHOWN_S = 90.0  # after a part's last failure; longer than the period of most loops
_STABLE_S = 30.0  # a part that has run this long gets the first pause again
_LOG_AGAIN_S = 10.0
_MAX_ERROR_LENGTH = 200

Work = Callable[[], Awaitable[object]]

_log = logging.getLogger("restarts")
_current_part: ContextVar[str] = ContextVar("part", default="background work")


@dataclass(frozen=True, slots=True)
class _Failure:
    error: str
    at_s: float
    logged_at_s: float


_failures: dict[str, _Failure] = {}  # the last of each part; single operations on a dict are safe on any thread


def recent_failures() -> dict[str, str]:
    """Return the last error of each part that has failed lately."""
    now_s = time.monotonic()
    return {part: failure.error for part, failure in _failures.copy().items() if now_s - failure.at_s < SHOWN_S}


def forget_failures() -> None:
    """Forget all failures so far."""
    _failures.clear()


def current_part() -> str:
    """Return the name of the part that the caller runs in."""
    return _current_part.get()


def note_failure(part: str, error: BaseException, subject: str = "") -> None:
    """Remember that a part has failed, perhaps at one object. The same error is logged only every few seconds."""
    text, now_s = _one_line(error, subject), time.monotonic()
    last = _failures.get(part)
    if last is not None and last.error == text and now_s - last.logged_at_s < _LOG_AGAIN_S:
        _failures[part] = _Failure(text, now_s, last.logged_at_s)
        return
    _failures[part] = _Failure(text, now_s, now_s)
    _log.error("the part '%s' failed: %s", part, text, exc_info=error)


@contextmanager
def contained(part: str, subject: str = "") -> Iterator[None]:
    """Note an error of the block as the part's failure, and go on after the block."""
    try:
        yield
    except Exception as error:  # noqa: BLE001 - it is logged and reported
        note_failure(part, error, subject)


class Backoff:
    """The pauses between the runs of something that fails."""

    def __init__(self) -> None:
        self._pause_s = 0.0

    def after_run_of(self, duration_s: float) -> float:
        """Return the pause after a run that has failed."""
        if duration_s > _STABLE_S:
            self._pause_s = 0.0
        self._pause_s = min(max(2 * self._pause_s, FIRST_PAUSE_S), LONGEST_PAUSE_S)
        return self._pause_s


async def attempt(part: str, work: Work, backoff: Backoff, is_expected: Callable[[BaseException], bool]) -> bool:
    """Run the work once, and return whether it came to its end. After an error, return when the pause is over.

    An expected error is not the part's fault: it is not reported, and does not lengthen the pause.
    """

    async def as_part() -> None:
        _current_part.set(part)
        await work()

    began_s = time.monotonic()
    try:
        # In its own task: before Python 3.13, a TaskGroup that fails leaves its task looking cancelled.
        await asyncio.create_task(as_part(), name=part)
    except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 - it is logged and reported
        reraise_if_cancelled()
        if is_expected(error):
            _log.info("the part '%s' cannot work now and is retried: %s", part, _one_line(error))
            pause_s = FIRST_PAUSE_S
        else:
            note_failure(part, error)
            pause_s = backoff.after_run_of(time.monotonic() - began_s)
    else:
        return True
    await asyncio.sleep(pause_s)
    return False


async def keep_running(part: str, work: Work, is_expected: Callable[[BaseException], bool] = lambda _: False) -> None:
    """Run the work until it returns or the caller is cancelled, and start it again whenever it raises."""
    backoff = Backoff()
    while not await attempt(part, work, backoff, is_expected):
        pass


def start_thread(part: str, work: Callable[[], object]) -> None:
    """Run the work on a thread of its own until it returns, and start it again whenever it raises."""

    def run() -> None:
        backoff = Backoff()
        while True:
            began_s = time.monotonic()
            with contained(part):
                work()
                return
            time.sleep(backoff.after_run_of(time.monotonic() - began_s))

    threading.Thread(target=run, name=part, daemon=True).start()


def _one_line(error: BaseException, subject: str = "") -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    text = ": ".join(filter(None, (subject, type(error).__name__, str(error))))
    printable = "".join(letter if letter.isprintable() else " " for letter in text[:_MAX_ERROR_LENGTH])
    return " ".join(printable.split())
