"""What a build takes: its folder as a tar stream, its Dockerfile and its secrets."""

import hashlib
import os
import posixpath
import re
import stat
import tarfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from swarm_api.client.errors import BuildInputError
from swarm_api.compose.convert_build import Build
from swarm_api.defaults import ADDED_DOCKERFILE, MAX_SECRET_SIZE_BYTES
from swarm_api.files._presence import is_there
from swarm_api.files.bounded_file import read_bounded
from swarm_api.files.user_text import KEEP_BYTES, characters, decode
from swarm_api.project.dockerfile import Dockerfile

_PART_SIZE_BYTES = 256 * 1024
_TOKEN = re.compile(r"\*\*/?|\\.|\[(?:\\.|[^]])+\]|.")
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
_TYPES = {stat.S_IFREG: tarfile.REGTYPE, stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE}
_OCTAL_LIMIT = 8**11
#: What follows the checksum is the same for all regular files. The checksum counts its own place as eight spaces.
_END_OF_FILE_HEADER = tarfile.TarInfo().tobuf(tarfile.GNU_FORMAT)[156:]
_SUM_OF_END = sum(b" " * 8 + _END_OF_FILE_HEADER)


class Ignored:
    """The rules of a .dockerignore file: the last one that matches a path, or a folder above it, decides."""

    def __init__(self, text: str) -> None:
        self._rules: list[tuple[re.Pattern[str], bool]] = []
        self._exceptions: list[str] = []  # their beginnings, up to the first wildcard
        for line in text.split("\n"):
            if line.startswith("#") or not (rule := line.strip()):
                continue
            pattern = posixpath.normpath(rule.removeprefix("!").strip()).lstrip("/")
            try:
                compiled = re.compile(f"{_TOKEN.sub(_expression, pattern)}(?:/.*)?", re.DOTALL)
            except re.error as error:
                raise BuildInputError(f"The line {rule!r} of .dockerignore is not a pattern: {error.msg}.") from error
            self._rules.insert(0, (compiled, not rule.startswith("!")))
            if rule.startswith("!"):
                self._exceptions.append(re.split(r"[*?[\\]", pattern)[0])

    def __contains__(self, path: str) -> bool:
        for rule, ignores in self._rules:
            if rule.fullmatch(path):
                return ignores
        return False

    def may_except_in(self, folder: str) -> bool:
        """Whether something in an ignored folder may be wanted all the same."""
        return any(one.startswith(f"{folder}/") or f"{folder}/".startswith(one) for one in self._exceptions)


def _expression(token: re.Match[str]) -> str:
    return token[0] if token[0].startswith("[") else _WILDCARDS.get(token[0], re.escape(token[0][-1]))


def _read_rules(file: Path) -> str:
    """Return the patterns in the encoding of file names, which is the locale's."""
    try:
        return os.fsdecode(decode(file.read_bytes(), KEEP_BYTES).encode(errors=KEEP_BYTES))
    except OSError as error:
        raise BuildInputError(f"{file} cannot be read: {error.strerror}.") from error


def ignored_by(build: Build) -> Ignored:
    """Return the rules for what a build leaves out of its folder."""
    files = Path(f"{build.dockerfile}.dockerignore"), Path(build.context, ".dockerignore")
    try:
        found = next(filter(is_there, files), None)
    except OSError as error:  # without its rules, the build would get the files that they keep back
        raise BuildInputError(f"{error.filename} cannot be read: {error.strerror}.") from error
    return Ignored(_read_rules(found) if found else "")


class BuildContext:
    """The folder of a build.  Links stay links; devices, pipes and sockets are left out.  Raises OSError."""

    def __init__(self, build: Build, bases: Mapping[str, str] | None = None) -> None:
        """`bases` are images to read in place of those that the Dockerfile names."""
        self._folder, file = Path(build.context), Path(build.dockerfile)
        self.recipe = build.inline.encode() or file.read_bytes()
        if bases:
            written = Dockerfile(characters(self.recipe, KEEP_BYTES), build.options.args)
            self.recipe = written.with_images(bases).encode(errors=KEEP_BYTES)
        self.sent_digest = ""  #: the `digest` of the archive that was last read to its end
        self._ignored = ignored_by(build)
        inside = os.path.relpath(file.resolve(), self._folder.resolve())
        is_sent = not (build.inline or bases or inside.startswith("../") or inside in self._ignored)
        self.dockerfile = inside if is_sent else ADDED_DOCKERFILE

    def digest(self) -> str:
        """Read all files, and return a digest of their names, modes and contents. Their times do not count."""
        content = hashlib.sha256(self.recipe)
        for _ in self._pieces(content.update, with_headers=False):
            pass
        self.sent_digest = f"sha256:{content.hexdigest()}"
        return self.sent_digest

    def __iter__(self) -> Iterator[bytes]:
        """The archive, in parts of less than 512 KiB."""
        part, content = bytearray(), hashlib.sha256(self.recipe)
        if self.dockerfile == ADDED_DOCKERFILE:
            entry = tarfile.TarInfo(self.dockerfile)
            entry.size = len(self.recipe)
            part += entry.tobuf() + self.recipe + bytes(-entry.size % tarfile.BLOCKSIZE)
        for piece in self._pieces(content.update, with_headers=True):
            part += piece
            if len(part) >= _PART_SIZE_BYTES:
                yield bytes(part)
                part.clear()
        self.sent_digest = f"sha256:{content.hexdigest()}"
        yield bytes(part) + bytes(2 * tarfile.BLOCKSIZE)

    def _entries(self) -> Iterator[tuple[str, str, os.stat_result]]:
        """Yield the path, the name in the archive and the status of all that is sent, each folder before its files."""
        unvisited = _listed(str(self._folder), "")
        while unvisited:
            name, entry = unvisited.pop()
            is_wanted = name not in self._ignored
            if is_wanted and stat.S_IFMT((found := entry.stat(follow_symlinks=False)).st_mode) in _TYPES:
                yield entry.path, name, found
            if entry.is_dir(follow_symlinks=False) and (is_wanted or self._ignored.may_except_in(name)):
                unvisited += _listed(entry.path, f"{name}/")

    def _pieces(self, count: Callable[[bytes], None], *, with_headers: bool) -> Iterator[bytes]:
        for path, name, found in self._entries():
            link = os.readlink(path) if stat.S_ISLNK(found.st_mode) else ""  # noqa: PTH115 - Path would normalize it
            size_bytes = found.st_size if stat.S_ISREG(found.st_mode) else 0
            count(ascii((name, found.st_mode, link, size_bytes)).encode())
            if with_headers:
                yield _header(name, found, link, size_bytes)
            if size_bytes:
                for data in _content(path, size_bytes):
                    count(data)
                    yield data
                yield bytes(-size_bytes % tarfile.BLOCKSIZE)


def _listed(folder: str, prefix: str) -> list[tuple[str, os.DirEntry[str]]]:
    """Return a folder's entries with their names in the archive, the last one first."""
    with os.scandir(folder) as entries:
        return sorted(((prefix + entry.name, entry) for entry in entries), reverse=True)


def _header(name: str, found: os.stat_result, link: str, size_bytes: int) -> bytes:
    """Return an entry's header in GNU's format: BuildKit looks for an archive in the first kilobyte only."""
    kind, modified_s, encoded = _TYPES[stat.S_IFMT(found.st_mode)], int(found.st_mtime), os.fsencode(name)
    fits = len(encoded) <= tarfile.LENGTH_NAME and size_bytes < _OCTAL_LIMIT and 0 <= modified_s < _OCTAL_LIMIT
    if kind == tarfile.REGTYPE and fits:  # tarfile would take longer for this than the reading of a small file
        numbers = b"%07o\0%07o\0%07o\0%011o\0%011o\0" % (stat.S_IMODE(found.st_mode), 0, 0, size_bytes, modified_s)
        checksum = sum(encoded) + sum(numbers) + _SUM_OF_END
        return b"%b%b%06o\0 %b" % (encoded.ljust(tarfile.LENGTH_NAME, b"\0"), numbers, checksum, _END_OF_FILE_HEADER)
    entry = tarfile.TarInfo(name)
    entry.type, entry.mode, entry.mtime, entry.linkname, entry.size = kind, found.st_mode, modified_s, link, size_bytes
    return entry.tobuf(tarfile.GNU_FORMAT)


def _content(path: str, size_bytes: int) -> Iterator[bytes]:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        while size_bytes:
            if not (data := os.read(descriptor, min(size_bytes, _PART_SIZE_BYTES))):
                raise BuildInputError(f"The file {path} changed while it was sent; build again.")
            size_bytes -= len(data)
            yield data
    finally:
        os.close(descriptor)


def read_secrets(build: Build) -> dict[str, bytes]:
    """The build's secrets by id, without those whose variable is not set.  Raises OSError."""
    return {
        name: read_bounded(str(source), MAX_SECRET_SIZE_BYTES) if isinstance(source, Path) else os.fsencode(source)
        for name, source in build.secrets.items()
        if source is not None
    }
