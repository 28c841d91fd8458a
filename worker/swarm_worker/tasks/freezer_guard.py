"""A program that freezes control groups, and thaws them at a given time or when its input ends, whichever is first.

So a pause ends in time whatever becomes of the worker or the engine. It imports nothing of ours, to start quickly.

Arguments: the latest end on the monotonic clock, the longest duration, and the freezer's file of each group.
It prints the time of the end once all are frozen, and `released` if its input has ended before that time.
"""

import os
import select
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

_POLL_INTERVAL_S = 0.001
_V1 = "freezer.state"
_HIGHEST_PRIORITY = -20


def is_thawed(freezer: Path) -> bool:
    """Say whether nobody has asked to freeze the group. Raises OSError."""
    return freezer.read_text().strip() in ("0", "THAWED")


def thaw(freezer: Path) -> None:
    """Let the group's processes continue, if there still is such a group."""
    with suppress(OSError):
        freezer.write_text("THAWED" if freezer.name == _V1 else "0")


def _try_to_freeze(freezer: Path) -> bool:
    """Say whether all processes have come to a halt. Version 1 has to be asked again until then."""
    if freezer.name == _V1:
        freezer.write_text("FROZEN")
        return freezer.read_text().strip() == "FROZEN"
    freezer.write_text("1")
    return "frozen 1" in freezer.with_name("cgroup.events").read_text()


def _hold(freezers: list[Path], end_s: float) -> bool:
    """Freeze the groups, and say whether the input has ended in time."""
    moving = freezers
    while moving and time.monotonic() < end_s:
        moving = [freezer for freezer in moving if not _try_to_freeze(freezer)]
        time.sleep(_POLL_INTERVAL_S)
    if moving:
        return False
    os.write(sys.stdout.fileno(), f"{end_s}\n".encode())
    return bool(select.select([sys.stdin], [], [], max(end_s - time.monotonic(), 0))[0])


def _main(latest_end_s: str, limit_s: str, *files: str) -> None:
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    with suppress(OSError):
        os.nice(_HIGHEST_PRIORITY)
    if not os.read(sys.stdin.fileno(), 1):  # the worker says when to begin
        return
    freezers = [freezer for freezer in map(Path, files) if is_thawed(freezer)]  # what a user has paused stays so
    try:
        is_released = _hold(freezers, min(float(latest_end_s), time.monotonic() + float(limit_s)))
    finally:
        for freezer in freezers:
            thaw(freezer)
    if is_released:
        os.write(sys.stdout.fileno(), b"released\n")


if __name__ == "__main__":
    _main(*sys.argv[1:])
