"""The clone that is released. Git runs as its owner, who also gets the files."""

import re
import subprocess
import tarfile
import tempfile
import tomllib
from pathlib import Path
from typing import IO

from distribution.release import ReleaseError


class Clone:
    """A clone at the commit that it had when the release began."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.commit = self._as_owner("git", "rev-parse", "HEAD")
        self.version: str = tomllib.loads((folder / "pyproject.toml").read_text())["project"]["version"]
        self.tag = f"v{self.version}"

    def require_unchanged(self) -> None:
        if self._as_owner("git", "rev-parse", "HEAD") != self.commit:
            raise ReleaseError(f"the clone has left commit {self.commit[:8]}: go back to it, or begin again")
        if changes := self._as_owner("git", "status", "--porcelain", "--untracked-files=normal"):
            path = changes.splitlines()[0].split(maxsplit=1)[1]
            raise ReleaseError(f"{path} is not as committed, and results count only for a commit: commit or undo it")

    def require_taggable(self) -> None:
        """Refuse at the start what would stop the tag hours later."""
        if self._tagged_commit() not in (None, self.commit):
            raise ReleaseError(f"{self.tag} is the tag of another commit: raise the version")
        changelog = (self.folder / "CHANGELOG.md").read_text()
        if re.findall(r"(?m)^## (\S+)", changelog)[:1] != [self.version]:
            raise ReleaseError(f"CHANGELOG.md does not begin with this version: commit the heading '## {self.version}'")
        try:
            self._as_owner("git", "var", "GIT_COMMITTER_IDENT")
        except ReleaseError:
            raise ReleaseError("git does not know who makes the tag: set user.name and user.email") from None

    def receive(self, files: Path) -> Path:
        """Copy a folder to dist/release, in place of what was there, and return that path."""
        target = self.folder / "dist/release"
        self._as_owner("rm", "-rf", target)
        self._as_owner("mkdir", "-p", target)
        with tempfile.TemporaryFile() as packed:  # the owner may be unable to read root's cache
            with tarfile.open(fileobj=packed, mode="w") as archive:
                archive.add(files, ".")
            packed.seek(0)
            self._as_owner("tar", "-xf", "-", "-C", target, stdin=packed)
        return target

    def make_tag(self, message: str) -> None:
        if self._tagged_commit() != self.commit:
            self._as_owner("git", "tag", "--annotate", "--message", message, self.tag, self.commit)

    def _tagged_commit(self) -> str | None:
        if not self._as_owner("git", "tag", "--list", self.tag):
            return None
        return self._as_owner("git", "rev-parse", f"refs/tags/{self.tag}^{{commit}}")

    def _as_owner(self, *command: str | Path, stdin: IO[bytes] | None = None) -> str:
        argv = [self.folder / "scripts/as-owner", *command]
        done = subprocess.run(argv, cwd=self.folder, stdin=stdin, capture_output=True, text=True, check=False)
        if done.returncode:
            raise ReleaseError(f"{command[0]} failed: {done.stderr.strip()}")
        return done.stdout.strip()
