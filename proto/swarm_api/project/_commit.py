"""The commit of Git that a project is deployed from. It tells revisions apart whose images differ only in digests."""

import os
from functools import partial
from pathlib import Path

from swarm_api.files._git import ask_git

_TIMEOUT_S = 2


def commit_of(folder: Path) -> str:
    """Return `1a2b3c4 Add coupons`, with a note if files were edited since; empty if Git does not know the folder."""
    git = partial(ask_git, folder, timeout_s=_TIMEOUT_S)
    line = git("log", "-1", "--no-show-signature", "--format=%h %<(72,trunc)%s")
    if not line or not git("ls-files", "."):
        return ""
    edits = git("status", "--porcelain", "--untracked-files=no")
    if edits is None:
        return ""
    commit = os.fsencode(line).decode(errors="replace").strip()
    return f"{commit} (with uncommitted changes)" if edits else commit
