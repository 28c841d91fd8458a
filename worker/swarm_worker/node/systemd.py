"""What the daemon asks of systemd and reports to it, where the machine has it."""

import asyncio
import os
import re
import socket

import structlog

_TIMEOUT_S = 2.0
_REPORTS_PER_TIMEOUT = 4

log = structlog.get_logger(__name__)


class Notifier:
    """Tells systemd that the daemon is ready, and then that its event loop still runs (sd_notify(3))."""

    def __init__(self) -> None:
        """Take the unit's variables out of the environment: the daemon's children are not to answer for it."""
        self._address = re.sub("^@", "\0", os.environ.pop("NOTIFY_SOCKET", ""))
        self._watchdog_s = int(os.environ.pop("WATCHDOG_USEC", "0")) / 1e6

    async def run(self) -> None:
        """Report until cancelled; return at once when systemd asks for no report."""
        if not self._address:
            return
        self._send(b"READY=1")
        while self._watchdog_s:
            await asyncio.sleep(self._watchdog_s / _REPORTS_PER_TIMEOUT)
            self._send(b"WATCHDOG=1")

    def ask_for_time(self, seconds: float) -> None:
        """Have systemd wait at least this long, from now, before it kills a daemon that is stopping."""
        if self._address:
            self._send(b"EXTEND_TIMEOUT_USEC=%d" % (seconds * 1e6))

    def _send(self, message: bytes) -> None:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.settimeout(_TIMEOUT_S)
                sender.sendto(message, self._address)
        except OSError as error:
            log.warning("systemd could not be notified", error=str(error))
