"""Copies a container's log from the engine into the store.

The engine sends a log from its start, but its end matters most, and the time may not suffice for all of it.  So each
pass keeps a longer end than the one before, and a pass that fails leaves the earlier result.

The task's successor may have the container by now, or get it at any moment.  Its lines are read, but not kept.
"""

import threading
from collections.abc import Iterator
from contextlib import closing

from google.protobuf.timestamp_pb2 import Timestamp

from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.runs import period_of
from swarm_worker.engine.log_frames import TIME, docker_time, nanoseconds
from swarm_worker.logs.store import KeptLogs
from swarm_worker.tasks.runtime import Runtime, UnavailableError

_FIRST_ENTRIES = 1000
_GROWTH = 25
# A log with the default rotation has less than either of these, so it is kept whole.
_ENOUGH_ENTRIES = 600_000
_ENOUGH_BYTES = 32 * 2**20
_TOO_MANY_BYTES = 4 * _ENOUGH_BYTES  # earlier lines may be far longer than the last ones


class LogCopy:
    """The copy of one log."""

    def __init__(self, runtime: Runtime, store: KeptLogs, log: KeptLog, max_bytes: int) -> None:
        self.is_done = False
        self.has_end = False  # whether the last line is kept
        self.abandoned = threading.Event()  # another thread sets it to end a pass
        self._runtime = runtime
        self._store = store
        self._log = log
        self._max_bytes = max_bytes
        self._wanted_entries = _FIRST_ENTRIES
        self._read_entries = self._own_entries = self._read_bytes = 0
        self._last_frame = b""
        self._end_ns = 0

    def begin(self) -> None:
        """Make the first pass, which is short unless an earlier copy has kept more already. Blocks."""
        kept = self._store.find(self._log.task_id)
        if kept and (kept.container_id, kept.ended_ns) == (self._log.container_id, self._log.ended_ns):
            self.has_end = not kept.lacks_end
            self.is_done = kept.is_whole
            self._wanted_entries = max(kept.entries, _FIRST_ENTRIES)
        if not self.is_done:
            self._end_ns = self._time_of_last_entry()
            self.extend()

    def extend(self) -> None:
        """Make a further pass. Blocks."""
        kept = self._store.write(self._log, self._chunks(), self._max_bytes, has_earlier=self._has_earlier)
        is_out_of_reach = not self._own_entries and self._has_earlier()
        self.has_end = (kept.last_ns if kept else 0) >= self._end_ns and not is_out_of_reach
        is_full = (kept.entries if kept else 0) < self._own_entries
        is_enough = self._wanted_entries >= _ENOUGH_ENTRIES or self._read_bytes >= _ENOUGH_BYTES
        self.is_done = is_full or is_enough or not self._has_earlier()
        if not self.is_done:
            growth = min(_GROWTH, 2 * _ENOUGH_BYTES // self._read_bytes)
            self._wanted_entries = min(self._wanted_entries * growth, _ENOUGH_ENTRIES)

    def _time_of_last_entry(self) -> int:
        """Ask for that entry alone: a longer read may stop at a damaged one without a word."""
        frames = [frame for batch in self._runtime.read_log(self._log, 1) for frame in self._own(batch)]
        return nanoseconds(frames[0][TIME].decode()) if frames else 0

    def _own(self, frames: list[bytes]) -> list[bytes]:
        """Leave out the lines of later tasks. A handover is noted before there are any."""
        until_ns = period_of(self._log.task_id, self._runtime.ended_runs(self._log.container_id)).until_ns
        if not until_ns:
            return frames
        moment = Timestamp()
        moment.FromNanoseconds(until_ns)
        until = docker_time(moment)
        return [frame for frame in frames if frame[TIME] < until]

    def _has_earlier(self) -> bool:
        """Allow for a few missing entries: the engine counts damaged ones too, and a terminal's may run together."""
        return self._read_entries > 0.9 * self._wanted_entries

    def _chunks(self) -> Iterator[bytes]:
        self._read_entries = self._own_entries = self._read_bytes = 0
        last_frame = b""
        with closing(self._runtime.read_log(self._log, self._wanted_entries)) as batches:
            for frames in filter(None, batches):
                if self.abandoned.is_set() or self._read_bytes > _TOO_MANY_BYTES:
                    raise UnavailableError("The log is too long to be read in time.")
                self._read_entries += len(frames)
                self._read_bytes += sum(map(len, frames))
                if own := self._own(frames):
                    self._own_entries += len(own)
                    last_frame = own[-1]
                    yield b"".join(own)
        if self._last_frame not in (b"", last_frame):
            raise UnavailableError("Docker did not send the log to its end.")
        self._last_frame = last_frame
