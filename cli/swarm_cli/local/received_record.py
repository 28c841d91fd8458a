"""Writes a checkout's record of the files that have come back to it from a `run`."""

import os
from contextlib import suppress
from pathlib import Path

from swarm_api.compose._file_scan import RECORD_FOLDER
from swarm_api.compose._received_files import RECORD_NAME, Versions, record_with
from swarm_api.compose.file_source import DISK
from swarm_api.files.atomic_file import write_private


def note_received(project: Path, versions: Versions) -> None:
    """Add these files to the record. Raises OSError."""
    record = record_with(project, versions, DISK)
    folder = project / RECORD_FOLDER
    folder.mkdir(exist_ok=True)
    owner = project.stat()
    for name, text in ((".gitignore", "*\n"), (RECORD_NAME, record)):
        write_private(folder / name, text.encode())
        (folder / name).chmod(0o644)
    with suppress(OSError):  # under sudo, the project's user must be able to go on
        os.lchown(folder, owner.st_uid, owner.st_gid)
