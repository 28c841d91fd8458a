"""Keeps what deploys have removed from a written folder, or overwritten there, for `volume backup --removed`.

The files lie next to those of the volume, so no container serves them, and the engine deletes them with the volume.
"""

import shutil
from datetime import UTC, datetime
from pathlib import Path

from swarm_api.files.atomic_file import sync_folder

from swarm_worker.volumes.folder_files import FolderFiles

KEPT_REMOVALS = 20
REMOVED, OVERWRITTEN = "removed", "overwritten"


def removed_files_of(folder: Path) -> Path:
    """Return where they are for the volume that has its files in this folder."""
    return folder.with_name("removed")


def new_place(folder: Path, kind: str) -> FolderFiles:
    """Make a folder for one deploy's files. Overwritten ones stay for good: no one else has what a container wrote."""
    home = removed_files_of(folder)
    home.mkdir(mode=0o700, exist_ok=True)
    place = home / f"{kind}-{datetime.now(UTC):%Y-%m-%dT%H%M%S.%f}"
    if kind == REMOVED:
        for old in sorted(home.glob(f"{REMOVED}-*"), reverse=True)[KEPT_REMOVALS - 1 :]:
            shutil.rmtree(old)
    place.mkdir()
    sync_folder(home)
    return FolderFiles(place)
