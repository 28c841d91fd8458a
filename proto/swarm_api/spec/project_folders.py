"""What clients and managers both know of a project's folders for data, such as `./data`."""

import re
from hashlib import sha256
from pathlib import PurePosixPath

_PLACEHOLDERS = frozenset({".gitkeep", ".gitignore", ".keep", ".empty"})  # by which git has an empty folder
_OF_FILE_MANAGERS = re.compile(r"\.DS_Store|\._.+|\.localized|\.directory|Thumbs\.db|[Dd]esktop\.ini")
_FOLDER_VOLUME = re.compile(r".+-[0-9a-f]{8}")


def is_ignored(name: str) -> bool:
    """Say whether a folder that has only such files counts as empty."""
    return name in _PLACEHOLDERS or bool(_OF_FILE_MANAGERS.fullmatch(name))


def path_digest(relative_path: str) -> str:
    """Return the end of the name of the volume or config that stands for a path of the project."""
    return sha256(relative_path.encode()).hexdigest()[:8]


def is_folder_volume(name: str) -> bool:
    """Say whether a volume is named as those are that stand for a folder."""
    return bool(_FOLDER_VOLUME.fullmatch(name))


def is_volume_for(name: str, absolute_path: str) -> bool:
    """Say whether the volume stands for this folder, in a project that lies anywhere above it."""
    path = PurePosixPath(absolute_path)
    return any(name.endswith(f"-{path_digest(str(path.relative_to(project)))}") for project in path.parents)
