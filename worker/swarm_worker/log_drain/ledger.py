"""What the drain keeps over a restart: how far each log was sent, and the counters."""

import json
import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from google.protobuf.json_format import MessageToDict, ParseDict, ParseError
from swarm_api.files.atomic_file import write_private
from swarm_api.log_drain_pb2 import LogDrainProgress

from swarm_worker.log_drain.cursor import Position

_GAP = "Lines were rotated away, removed or damaged before they could be sent."


@dataclass(slots=True)
class Bookmark:
    """The place in a log that has lines for the drain."""

    position: Position
    is_in_gap: bool = False  # one was counted, and no line was sent since


class Ledger:
    """The record of the drain that began at `since_ns`. That of another drain, or a damaged one, is ignored."""

    def __init__(self, path: Path, since_ns: int) -> None:
        self.since_ns = since_ns
        self.progress = LogDrainProgress()
        self.bookmarks: dict[str, Bookmark] = {}  # by the keys of `Sources`
        self.finished: set[str] = set()  # the logs that were sent to their end
        self._path = path
        self._saved = b""
        with suppress(OSError, ValueError, LookupError, TypeError, ParseError):
            self._load()

    def note_error(self, text: str) -> None:
        """Remember the latest error."""
        self.progress.last_error = text
        self.progress.last_error_s = int(time.time())

    def note_refused(self, count: int, text: str) -> None:
        """Count lines that the receiver has refused."""
        self.progress.refused_lines += count
        self._note_drop(text)

    def note_gap(self, bookmark: Bookmark) -> None:
        """Count a gap once, however long it grows."""
        if not bookmark.is_in_gap:
            self.progress.gaps += 1
        bookmark.is_in_gap = True
        self._note_drop(_GAP)

    def finish(self, container_id: str) -> None:
        """Note that nothing more is to be sent of a log."""
        self.finished.add(container_id)
        self.bookmarks.pop(container_id, None)

    def encoded(self) -> bytes:
        """Return the content for `save`."""
        stored = {
            "since_ns": self.since_ns,
            "progress": MessageToDict(self.progress),
            "bookmarks": {key: asdict(bookmark) for key, bookmark in self.bookmarks.items()},
            "finished": sorted(self.finished),
        }
        return json.dumps(stored).encode()

    def save(self, content: bytes) -> None:
        """Write the file if it has changed. This blocks, and raises OSError."""
        if content != self._saved:
            write_private(self._path, content)
            self._saved = content

    def _note_drop(self, text: str) -> None:
        self.note_error(text)
        self.progress.last_drop = text
        self.progress.last_drop_s = self.progress.last_error_s

    def _load(self) -> None:
        stored = json.loads(self._path.read_bytes())
        if stored["since_ns"] != self.since_ns:
            return
        ParseDict(stored["progress"], self.progress, ignore_unknown_fields=True)
        self.finished = set(stored["finished"])
        for key, fields in stored["bookmarks"].items():
            self.bookmarks[key] = Bookmark(Position(**fields["position"]), fields["is_in_gap"])
