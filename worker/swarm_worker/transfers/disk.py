"""Keeps transfers from filling a disk."""

import shutil
from pathlib import Path

import grpc
from swarm_api.defaults import MIN_FREE_DISK_BYTES

from swarm_worker.errors import CallError


def require_room(folder: Path, size_bytes: int) -> None:
    """Raise CallError unless the folder's disk can take so much without becoming full."""
    free, needed = shutil.disk_usage(folder).free, size_bytes + MIN_FREE_DISK_BYTES
    if free < needed:
        raise CallError(
            grpc.StatusCode.FAILED_PRECONDITION,
            f"The node's disk has {free / 1e6:.0f} MB free in {folder}, and {needed / 1e6:.0f} MB are needed; "
            "make room, for example with 'swarm-cli image prune'.",
        )
