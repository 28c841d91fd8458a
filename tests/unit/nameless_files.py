"""Temporary files that no listing of their folder shows."""

import os
from contextlib import suppress
from pathlib import Path


def nameless_files_in(folder: Path) -> list[str]:
    """Return the files without a name that this process has open in a folder."""
    targets = []
    for link in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):  # it was closed meanwhile
            targets.append(os.fspath(link.readlink()))
    return [target for target in targets if target.startswith(f"{folder}/") and target.endswith(" (deleted)")]
