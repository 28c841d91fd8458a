"""Bounds the log files of this node's programs: the manager's, the resolver's and, without systemd, the daemon's."""

import asyncio
import contextlib
import os
import shutil
from pathlib import Path

from swarm_api.files.atomic_file import open_log
from swarm_api.node_paths import rotated

LOG_LIMIT_BYTES = 10 * 1024 * 1024
_OLDER_PART_BYTES = 2 * LOG_LIMIT_BYTES  # a log may have grown larger than the free disk
_INTERVAL_S = 60.0


async def keep_rotating(log_dir: Path) -> None:
    """Rotate the logs that grow too long, until cancelled."""
    while True:
        await asyncio.to_thread(rotate_long_logs, log_dir)
        await asyncio.sleep(_INTERVAL_S)


def rotate_long_logs(log_dir: Path) -> None:
    """Keep one older part of each. The programs append, so they continue at the start of the truncated file."""
    for log_file in log_dir.glob("*.log"):
        with contextlib.suppress(OSError):  # tried again next time
            if log_file.stat().st_size > LOG_LIMIT_BYTES:
                _rotate(log_file)


def _rotate(log_file: Path) -> None:
    with contextlib.suppress(OSError):  # a full disk needs the room more than the lines
        _copy_end(log_file, rotated(log_file))
    os.truncate(log_file, 0)


def _copy_end(log_file: Path, older_file: Path) -> None:
    older_file.unlink(missing_ok=True)
    with log_file.open("rb") as source, open_log(older_file) as target:
        if (surplus_bytes := log_file.stat().st_size - _OLDER_PART_BYTES) > 0:
            source.seek(surplus_bytes)
            source.readline()  # its beginning is cut off
        shutil.copyfileobj(source, target)
