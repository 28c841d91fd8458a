"""Gives the empty volume that stands for a project's folder the owner and mode of that folder."""

import os
from pathlib import Path

from swarm_api.types_pb2 import FileTarget

_GIVEN = "given-owner"  # a mark next to the files, out of every container's reach


def give_owner(folder: Path, owner: FileTarget) -> None:
    """Set the owner and the mode."""
    os.chown(folder, int(owner.uid or 0), int(owner.gid or 0))
    folder.chmod(owner.mode & 0o777)


def give_owner_once(folder: Path, owner: FileTarget) -> None:
    """Set them unless the volume has got the same before, so that a `chown` by a container lasts, as in a bind."""
    mark = folder.with_name(_GIVEN)
    text = f"{owner.uid}:{owner.gid} {owner.mode:o}"
    if not mark.exists() or mark.read_text() != text:
        give_owner(folder, owner)
        mark.write_text(text)
