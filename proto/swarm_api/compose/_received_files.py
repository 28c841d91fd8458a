"""A checkout's record of the files that have come back to it from a `run`.

The cluster keeps what containers have written, because a checkout may never have had it. With this record, a deploy
can tell that its user has had such a file, and has since edited, reverted or deleted it. The record lies in the
project's folder, so a new clone has none. A file is known by its size and time, which it has in the volume too.
"""

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from swarm_api.compose._file_scan import RECORD_FOLDER
from swarm_api.compose.file_source import DiskFiles, FileSource
from swarm_api.spec.archives import MAX_ARCHIVE_ENTRIES
from swarm_api.types_pb2 import Checkout

Versions = Mapping[Path, tuple[int, int]]  #: the size and time of files, by their absolute paths

RECORD_NAME = "received.json"
_MAX_RECORD_BYTES = 64 * 2**20


def record_with(project: Path, versions: Versions, source: FileSource) -> str:
    """Return the text of the record with these files added, and without the oldest ones."""
    earlier = [item for item in _read(project, source).items() if item[0] not in versions]
    latest = [*earlier, *versions.items()][-MAX_ARCHIVE_ENTRIES:]
    return json.dumps({os.path.relpath(path, project): version for path, version in latest})


def superseded_files(project: Path, disk: DiskFiles) -> Iterator[tuple[Path, Checkout.Superseded]]:
    """Yield each received file or link that the checkout no longer has in that version. Its `path` is left unset."""
    for path, (size_bytes, modified_ns) in _read(project, disk).items():
        version = Checkout.Superseded(size_bytes=size_bytes, modified_ns=modified_ns)
        if target := disk.link_target(path):
            is_same = len(os.fsencode(target)) == size_bytes
        elif disk.is_file(path):
            status = disk.status(path)
            is_same = (status.size_bytes, status.modified_ns) == (size_bytes, modified_ns)
        else:
            is_same, version.is_deleted = False, True
        if not is_same:
            yield path, version


def _read(project: Path, source: FileSource) -> Versions:
    """Without a readable record, the files count as the containers', and stay."""
    with suppress(OSError, ValueError, TypeError, AttributeError, OverflowError, RecursionError):
        stored = json.loads(source.read(project / RECORD_FOLDER / RECORD_NAME, _MAX_RECORD_BYTES))
        return {Path(os.path.normpath(project / name)): _version(*version) for name, version in stored.items()}
    return {}


def _version(size_bytes: int, modified_ns: int) -> tuple[int, int]:
    """Raises TypeError or ValueError for what a request cannot carry."""
    checked = Checkout.Superseded(size_bytes=size_bytes, modified_ns=modified_ns)
    return checked.size_bytes, checked.modified_ns
