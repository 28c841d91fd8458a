"""Which paths the `.gitignore` files of a repository match, as gitignore(5) describes it.

Managers and nodes ask about files that are in no checkout, so they cannot ask git. The library pathspec lets a
pattern for a folder decide about the files in it, which differs from git after a `!`.
"""

import os
import posixpath
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

from swarm_api.types_pb2 import Checkout

#: `**` as a whole part of a path, stars, a class of characters, an escaped character, or any other.
_TOKEN = re.compile(
    rb"(?P<folders>(?<![^/])\*\*+(?:/|$))|\*+|\[[!^]?+\]?+(?:\[:[a-z]+:\]|\\.|[^\]])*+\]|\\.|.", re.DOTALL
)
_MAX_PATTERN_BYTES = 1024
#: Only a pattern for all names matches it.
_ANY_NAME = "\x01" * 17
_FOLDER_MARK = "\0"  # after the path of a folder


def parents_of(path: str) -> Iterator[str]:
    """Yield the folders around a relative path, the innermost first. The last one is the empty path."""
    while path:
        path = path.rpartition("/")[0]
        yield path


class IgnoreRules:
    """Paths are relative to the repository. Add the files of a folder before you ask about a path in it."""

    def __init__(self, files: Iterable[Checkout.IgnoreFile] = ()) -> None:
        self._lines: dict[str, list[str]] = {}
        self._compiled: dict[str, _Patterns] = {}
        self._ignored_folders = {"": False}
        for file in files:
            self.add(file)

    def add(self, file: Checkout.IgnoreFile) -> None:
        """Add patterns, which win over the earlier ones of their folder."""
        self._lines.setdefault(os.fsdecode(file.folder), []).extend(file.text.splitlines())

    def ignores_file(self, path: str) -> bool:
        """Say whether git would ignore an untracked file or link at this path."""
        return self.ignores_folder(posixpath.dirname(path)) or self._matches(path, "")

    def ignores_folder(self, path: str) -> bool:
        """Say whether git would not even look into this folder."""
        known = self._ignored_folders
        if path not in known:
            for folder in reversed([path, *parents_of(path)]):
                if folder not in known:
                    known[folder] = known[posixpath.dirname(folder)] or self._matches(folder, _FOLDER_MARK)
        return known[path]

    def ignores_content(self, folder: str) -> bool:
        """Say whether git would ignore a new file in this folder, as it does after `data/` or `data/*`."""
        return self.ignores_file(posixpath.join(folder, _ANY_NAME))

    def _matches(self, path: str, ending: str) -> bool:
        for folder in filter(self._lines.__contains__, parents_of(path)):
            if folder not in self._compiled:
                self._compiled[folder] = _Patterns(self._lines[folder])
            inner = path[len(folder) :].lstrip("/")
            verdict = self._compiled[folder].ignores(inner + ending)
            if verdict is not None:
                return verdict
        return False


class _Patterns:
    """The patterns of one folder. RE2 matches them in linear time. A malformed one matches nothing, as in git."""

    def __init__(self, lines: Iterable[str]) -> None:
        import re2

        options = re2.Options()
        options.encoding = re2.Options.Encoding.LATIN1
        options.log_errors = False
        options.max_mem = 64 * 2**20
        self._set = re2.Set.FullMatchSet(options)
        self._verdicts: list[bool] = []
        for line in lines:
            with suppress(re2.error, ValueError):
                self._set.Add(_expression(line.removeprefix("!").encode()))
                self._verdicts.append(not line.startswith("!"))
        self._set.Compile()

    def ignores(self, path: str) -> bool | None:
        """Return the verdict of the last pattern that matches."""
        matching = self._set.Match(os.fsencode(path))
        return self._verdicts[max(matching)] if matching else None


def _expression(line: bytes) -> bytes:
    """Translate a pattern. Raises ValueError."""
    pattern = line.rstrip(b" ")
    if pattern.endswith(b"\\") and pattern != line:
        pattern += b" "
    end = rb"\x00" if pattern.endswith(b"/") else rb"\x00?"
    pattern = pattern.removesuffix(b"/")
    if not 0 < len(pattern) <= _MAX_PATTERN_BYTES:
        raise ValueError
    anchored = pattern.removeprefix(b"/") if b"/" in pattern else b"**/" + pattern
    return b"".join(map(_translated, _TOKEN.finditer(anchored))) + end


def _translated(match: re.Match[bytes]) -> bytes:
    token = match[0]
    if match["folders"]:
        return rb"(?:[^\x00]*/)?" if token.endswith(b"/") else rb"[^\x00]+"
    if token.startswith(b"*"):
        return rb"[^/\x00]*"
    if token in (b"[", b"\\"):
        raise ValueError
    if token.startswith((b"[!", b"[^")):
        return rb"[^/\x00-\x00" + token[2:]
    if token.startswith(b"["):
        return token
    return rb"[^/\x00]" if token == b"?" else rb"\x%02x" % token[-1]
