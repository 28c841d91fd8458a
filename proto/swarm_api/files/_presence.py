"""Tells a missing file from one that cannot be looked at."""

import errno
from pathlib import Path


def is_there(path: Path) -> bool:
    """Say whether a path exists. Raises OSError if the disk or the permissions hide the answer.

    From Python 3.14 on, `Path.exists` says no in that case. So use this where a no deletes, replaces or gives up data.
    """
    try:
        path.stat()
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return False
        raise
    return True
