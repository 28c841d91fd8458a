"""Questions to git about the user's own checkout."""

import os
import subprocess
from pathlib import Path

# A repository's settings may name a program that watches its files, or a server to fetch from.
_READING_ONLY = ("--no-optional-locks", "--literal-pathspecs", "-c", "core.fsmonitor=", "-c", "protocol.allow=never")


def ask_git(folder: Path, *arguments: str, timeout_s: float = 30) -> str | None:
    """Return what git prints; None if it is not installed, or fails."""
    command = ["git", *_READING_ONLY, "-C", str(folder), *arguments]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout_s, check=True)
    except (OSError, subprocess.SubprocessError):
        return None
    return os.fsdecode(done.stdout)
