"""Copies the audit log, as it grows, to a file or to syslog on this machine.

Every manager that is configured so copies the whole log, each record at least once and in order.  Where it stopped is
in a small file of its own, so that a restart, and the rotation of the log file, lose and repeat nothing.  If the record
there is not the one in the state, the cluster was restored from an older backup: then all that the state has is copied.
"""

import asyncio
import json
import logging
import os
from collections.abc import Sequence
from itertools import islice
from logging.handlers import SysLogHandler
from pathlib import Path
from typing import BinaryIO, NoReturn, Protocol

import structlog
from swarm_api.files.atomic_file import write_private

from swarm_manager.core.state.audit_log import AuditLog
from swarm_manager.errors import ManagerError
from swarm_manager.store.interface import Store

_log = structlog.get_logger("audit")

SYSLOG = "syslog"
_PERIOD_S = 1.0  # a busy cluster costs one sync a second
_AT_ONCE = 1000
_LONGEST_LINE = 64 * 1024


class Target(Protocol):
    """Where the records go."""

    def write(self, lines: Sequence[bytes]) -> None:
        """Add lines, and return when they are safe; OSError when they may not be."""


class FileTarget:
    """A file with one record a line.  It is opened for each batch, so logrotate may rename it at any time."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def write(self, lines: Sequence[bytes]) -> None:
        """Append and sync."""
        with os.fdopen(os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
            _drop_torn_line(file)
            file.write(b"".join(b"%s\n" % line for line in lines))
            file.flush()
            os.fsync(file.fileno())


def _drop_torn_line(file: BinaryIO) -> None:
    """Go to the file's end, and cut off a line that a crash left incomplete: its record comes again."""
    size = file.seek(0, os.SEEK_END)
    begin = file.seek(max(0, size - _LONGEST_LINE))
    complete = file.read().rfind(b"\n") + 1
    if complete or not begin:
        file.seek(begin + complete)
        file.truncate()


class SyslogTarget:
    """The machine's syslog, with the facility `auth`."""

    def __init__(self, address: str = "/dev/log") -> None:
        self._address = address

    def write(self, lines: Sequence[bytes]) -> None:
        """Send one message a record."""
        handler = _Syslog(self._address, SysLogHandler.LOG_AUTH)
        handler.ident = "raftswarm-audit: "
        try:
            for line in lines:
                handler.emit(logging.LogRecord("audit", logging.INFO, "", 0, line.decode(), None, None))
        finally:
            handler.close()


class _Syslog(SysLogHandler):
    def handleError(self, record: logging.LogRecord) -> NoReturn:  # noqa: N802, ARG002 - the interface of logging
        """Let the caller know: the standard handler prints the error and continues."""
        raise


def target_of(setting: str) -> Target:
    """What the setting `audit_export` names."""
    return SyslogTarget() if setting == SYSLOG else FileTarget(Path(setting))


class Exporter:
    """Copies the log of a store."""

    def __init__(self, store: Store, target: Target, position_file: Path) -> None:
        self._store = store
        self._target = target
        self._file = position_file
        self._position, self._digest = _read(position_file)

    async def run(self) -> None:
        """Copy until cancelled; while the target refuses, try again."""
        refusal = ""
        while True:
            try:
                await self._store.catch_up()  # else a restarted manager takes its own records for news
                break
            except ManagerError:
                await asyncio.sleep(_PERIOD_S)
        while True:
            try:
                while await asyncio.to_thread(self.copy):
                    refusal = ""
            except OSError as error:
                if str(error) != refusal:
                    refusal = str(error)
                    _log.warning("the audit log cannot be exported, and will be tried again", why=refusal)
            await asyncio.sleep(_PERIOD_S)

    def copy(self) -> bool:
        """Copy the next records; False when there are none.  Blocks; OSError when the target refuses."""
        log = self._store.snapshot.audit
        after = self._continues_at(log)
        records = list(islice(log.after(after), _AT_ONCE))
        if not records:
            return False
        if records[0][0] > after + 1:
            _log.warning("records of the audit log were dropped before they were exported", next=records[0][0])
        self._target.write([line for _, line in records])
        self._position, last = records[-1]
        self._digest = json.loads(last)["digest"]
        write_private(self._file, f"{self._position} {self._digest}\n".encode(), durable=False)
        return True

    def _continues_at(self, log: AuditLog) -> int:
        """The position up to which this history was copied."""
        line = log.line(self._position)
        if self._position < log.first or (line is not None and json.loads(line)["digest"] == self._digest):
            return self._position
        return log.first - 1


def _read(file: Path) -> tuple[int, str]:
    try:
        position, digest = file.read_text().split()
        return int(position), digest
    except (OSError, ValueError):  # the first time, or damaged: then some are copied again
        return 0, ""
