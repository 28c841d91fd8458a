"""The commit of Git that a project is deployed from. It tells revisions apart whose images differ only in digests."""

import subprocess
from pathlib import Path

_TIMEOUT_S = 2


def commit_of(folder: Path) -> str:
    """Return `1a2b3c4 Add coupons`, with a note if files were edited since; empty if Git does not know the folder."""
    try:
        commit = _git(folder, "log", "-1", "--no-show-signature", "--format=%h %<(72,trunc)%s")
        if not commit or not _git(folder, "ls-files", "."):
            return ""
        is_edited = bool(_git(folder, "status", "--porcelain", "--untracked-files=no"))
    except (OSError, subprocess.SubprocessError):
        return ""
    return f"{commit} (with uncommitted changes)" if is_edited else commit


def _git(folder: Path, *arguments: str) -> str:
    # A repository's settings may name a program that watches its files.
    command = ["git", "--no-optional-locks", "-c", "core.fsmonitor=", "-C", str(folder), *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S, check=True)
    return done.stdout.decode(errors="replace").strip()
