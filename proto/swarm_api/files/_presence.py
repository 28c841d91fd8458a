"""Tells a missing file from one that cannot be looked at.

From Python 3.14 on, `Path.exists` and `Path.is_dir` say no in both cases. So use these functions where a no deletes,
replaces, sends or gives up data. They raise OSError if the disk or the permissions hide the answer.
"""

import errno
import stat
from pathlib import Path


def is_there(path: Path) -> bool:
    """Say whether a path exists."""
    return _mode(path) is not None


def is_folder(path: Path) -> bool:
    """Say whether a path leads to a folder."""
    return stat.S_ISDIR(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return None
        raise
