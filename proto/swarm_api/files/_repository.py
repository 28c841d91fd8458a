"""The git repository around a project: which files it tracks, and the patterns that are in no `.gitignore`."""

import os
from bisect import bisect_left
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from swarm_api.files._git import ask_git


@dataclass(frozen=True)
class Repository:
    """If git is not installed, nothing is known to be tracked, and the `.gitignore` files still count."""

    top: Path
    is_one_commit: bool = False  #: it has the files of a commit and nothing else, so git need not be asked
    _listings: dict[str, list[str]] = field(default_factory=dict, init=False, compare=False)  # sorted, by their paths

    def tracked_below(self, path: str, outer: str) -> frozenset[str]:
        """Return the tracked files at or below a path, relative to the top. Git is asked once for all in `outer`."""
        if outer not in self._listings:
            listing = self._ask("ls-files", "-z", "--recurse-submodules", "--", outer or ".")
            self._listings[outer] = sorted(filter(None, listing.split("\0")))
        files = self._listings[outer]
        if path == outer:
            return frozenset(files)
        first = bisect_left(files, path)
        itself = {path}.intersection(files[first : first + 1])
        below = files[bisect_left(files, f"{path}/") : bisect_left(files, f"{path}0")]  # "0" follows "/"
        return frozenset(itself.union(below))

    @cached_property
    def exclude_files(self) -> list[Path]:
        """The user's own list of patterns, and then that of this clone."""
        if self.is_one_commit:
            return []
        settings = os.environ.get("XDG_CONFIG_HOME") or f"{os.environ.get('HOME', '')}/.config"
        of_user = self._ask("config", "--path", "core.excludesFile") or f"{settings}/git/ignore"
        of_clone = self._ask("rev-parse", "--git-path", "info/exclude") or ".git/info/exclude"
        return [self.top / name.rstrip("\n") for name in (of_user, of_clone)]

    def _ask(self, *arguments: str) -> str:
        if self.is_one_commit:
            return ""
        # Under sudo and in CI, a checkout often belongs to another user. These commands run nothing that it names.
        return ask_git(self.top, "-c", f"safe.directory={self.top}", *arguments) or ""


def repository_around(folder: Path) -> Repository | None:
    """Return the innermost repository that has this path."""
    tops = (top for top in (folder, *folder.parents) if os.path.lexists(top / ".git"))
    return next(map(Repository, tops), None)
