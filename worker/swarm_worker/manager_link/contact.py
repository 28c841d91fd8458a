"""When this node sent its last heartbeat that a leader confirmed; `core/disconnect.py` says what follows from it."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from math import inf
from pathlib import Path

import structlog
from swarm_api.files.atomic_file import write_private

from swarm_worker import procfs

CONTACT_FILE = "last-heartbeat"
_CHECK_PERIOD_S = 0.5

log = structlog.get_logger(__name__)


def since_boot_s() -> float:
    """Read the clock that all processes of a machine share, and that goes on while it is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def last_contact_s(path: Path) -> float:
    """Read when the last confirmed heartbeat was sent; -inf if there was none since the machine booted."""
    with contextlib.suppress(OSError, ValueError):
        boot_id, sent_at_s = path.read_text().split()
        if boot_id == procfs.boot_id():
            return float(sent_at_s)
    return -inf


class LeaderContact:
    """Measures the silence while `is_needed`. A file carries it over a restart of the daemon, but not over a reboot."""

    def __init__(
        self,
        path: Path,
        is_needed: Callable[[], bool],
        on_silence: Callable[[float], None],
        clock: Callable[[], float] = since_boot_s,
    ) -> None:
        self.is_needed = is_needed
        self._path = path
        self._on_silence = on_silence
        self._clock = clock
        self._boot_id = procfs.boot_id()
        self._sent_at_s = last_contact_s(path)
        self._unsaved = asyncio.Event()
        self._checks = asyncio.Event()

    def check(self) -> None:
        """Pass the silence on, now and then regularly for as long as it is needed."""
        self._on_silence(self._clock() - self._sent_at_s)
        self._checks.set()

    def confirm(self, sent_at_s: float) -> None:
        """Note that a leader has confirmed the heartbeat that was sent at this time."""
        self.check()  # after a freeze, the silence that ends here may have been too long
        self._sent_at_s = sent_at_s
        self._unsaved.set()
        self.check()

    async def check_regularly(self) -> None:
        """Work until cancelled."""
        while True:
            await self._checks.wait()
            self._checks.clear()
            if self.is_needed():
                self.check()
                await asyncio.sleep(_CHECK_PERIOD_S)

    async def keep_saved(self) -> None:
        """Work until cancelled. An outdated file is safe: the next daemon stops the tasks too early."""
        while True:
            await self._unsaved.wait()
            self._unsaved.clear()
            content = f"{self._boot_id} {self._sent_at_s}".encode()
            try:
                await asyncio.to_thread(write_private, self._path, content, durable=False)
            except OSError as error:
                log.debug("the time of the last heartbeat could not be saved", error=str(error))
