"""What became of each file in the runs of `scripts/test rest` on one commit. It is kept outside the clone."""

import contextlib
import json
from dataclasses import asdict, dataclass
from pathlib import Path

from testbed.images.catalogue import cache_folder


@dataclass
class Record:
    """One run of one file."""

    file: str
    seconds: float = 0
    has_failed: bool = False
    has_skips: bool = False
    is_of_commit: bool = False  #: the clone was as committed, and no variable changed the tests

    def has_passed_whole(self) -> bool:
        return self.is_of_commit and not self.has_failed and not self.has_skips


def log_of(commit: str) -> Path:
    return _folder() / f"{commit}.jsonl"


def latest_log() -> Path | None:
    return max(_folder().glob("*.jsonl"), key=lambda log: log.stat().st_mtime, default=None)


def append(log: Path, record: Record) -> None:
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("a") as lines:
        lines.write(f"\n{json.dumps(asdict(record))}")  # the line before may have been cut short


def read(log: Path) -> list[Record]:
    """Return the latest record of each file."""
    latest: dict[str, Record] = {}
    for line in log.read_text().splitlines() if log.exists() else []:
        with contextlib.suppress(ValueError):
            record = Record(**json.loads(line))
            latest[record.file] = record
    return list(latest.values())


def _folder() -> Path:
    return cache_folder().with_name("rest").absolute()
