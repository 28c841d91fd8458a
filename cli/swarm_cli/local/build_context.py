"""What a build takes: its folder as a tar stream, its Dockerfile, its base images and its secrets."""

import os
import posixpath
import re
import stat
import tarfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from swarm_api.compose.convert_build import Build
from swarm_api.defaults import MAX_SECRET_SIZE_BYTES
from swarm_api.files.bounded_file import read_bounded

from swarm_cli.errors import InputError

#: Where the archive has the Dockerfile, when it is not a file of the context.
_ADDED_DOCKERFILE = ".swarm.Dockerfile"
_PART_SIZE_BYTES = 256 * 1024
_TOKEN = re.compile(r"\*\*/?|\\.|\[(?:\\.|[^]])+\]|.")
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
_TYPES = {stat.S_IFREG: tarfile.REGTYPE, stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE}
_FLAGS = re.IGNORECASE | re.MULTILINE
_CONTINUATION = re.compile(r"\\[ \t\r]*\n(?:\s*#.*\n)*")
_ARG = re.compile(r"^\s*ARG\s(.*)", _FLAGS)
_DEFAULT = re.compile(r"(\w+)=(\S*)")
_FROM = re.compile(r"^\s*FROM\s+(?:--\S+\s+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?", _FLAGS)
_OTHER_IMAGE = re.compile(r"(?:^#\s*syntax\s*=\s*|[-,=]from=)([^\s,]+)", _FLAGS)
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+):?([-+]?)((?:\$\{\w+\}|[^}])*)\}")


class Ignored:
    """The rules of a .dockerignore file: the last one that matches a path, or a folder above it, decides."""

    def __init__(self, text: str) -> None:
        self._rules: list[tuple[re.Pattern[str], bool]] = []
        self._exceptions: list[str] = []  # their beginnings, up to the first wildcard
        for line in text.splitlines():
            if line.startswith("#") or not (rule := line.strip()):
                continue
            pattern = posixpath.normpath(rule.removeprefix("!").strip()).lstrip("/")
            try:
                compiled = re.compile(f"{_TOKEN.sub(_expression, pattern)}(?:/.*)?", re.DOTALL)
            except re.error as error:
                raise InputError(f"The line {rule!r} of .dockerignore is not a pattern: {error.msg}.") from error
            self._rules.insert(0, (compiled, not rule.startswith("!")))
            if rule.startswith("!"):
                self._exceptions.append(re.split(r"[*?[\\]", pattern)[0])

    def __contains__(self, path: str) -> bool:
        return next((ignores for rule, ignores in self._rules if rule.fullmatch(path)), False)

    def may_except_in(self, folder: str) -> bool:
        """Whether something in an ignored folder may be wanted all the same."""
        return any(one.startswith(f"{folder}/") or f"{folder}/".startswith(one) for one in self._exceptions)


def _expression(token: re.Match[str]) -> str:
    return token[0] if token[0].startswith("[") else _WILDCARDS.get(token[0], re.escape(token[0][-1]))


class BuildContext:
    """The folder of a build.  Links stay links; devices, pipes and sockets are left out.  Raises OSError."""

    def __init__(self, build: Build) -> None:
        self._folder, file = Path(build.context), Path(build.dockerfile)
        self.recipe = build.inline.encode() or file.read_bytes()
        rules = (one for one in (Path(f"{file}.dockerignore"), self._folder / ".dockerignore") if one.exists())
        self._ignored = Ignored(next((one.read_text("utf-8-sig", "surrogateescape") for one in rules), ""))
        inside = os.path.relpath(file.resolve(), self._folder.resolve())
        is_sent = not (build.inline or inside.startswith("../") or inside in self._ignored)
        self.dockerfile = inside if is_sent else _ADDED_DOCKERFILE

    def __iter__(self) -> Iterator[bytes]:
        """The archive, in parts of less than 512 KiB."""
        part = bytearray()
        if self.dockerfile == _ADDED_DOCKERFILE:
            entry = tarfile.TarInfo(self.dockerfile)
            entry.size = len(self.recipe)
            part += entry.tobuf() + self.recipe + bytes(-entry.size % tarfile.BLOCKSIZE)
        for piece in self._pieces(""):
            part += piece
            if len(part) >= _PART_SIZE_BYTES:
                yield bytes(part)
                part.clear()
        yield bytes(part) + bytes(2 * tarfile.BLOCKSIZE)

    def _pieces(self, prefix: str) -> Iterator[bytes]:
        for path in sorted((self._folder / prefix).iterdir()):
            name, found = prefix + path.name, path.lstat()
            is_wanted = name not in self._ignored
            if is_wanted and stat.S_IFMT(found.st_mode) in _TYPES:
                yield from _entry(path, name, found)
            if stat.S_ISDIR(found.st_mode) and (is_wanted or self._ignored.may_except_in(name)):
                yield from self._pieces(f"{name}/")


def _entry(path: Path, name: str, found: os.stat_result) -> Iterator[bytes]:
    entry = tarfile.TarInfo(name)
    entry.type, entry.mode, entry.mtime = _TYPES[stat.S_IFMT(found.st_mode)], found.st_mode, int(found.st_mtime)
    entry.linkname = os.readlink(path) if entry.issym() else ""  # noqa: PTH115 - Path would normalize it
    left = entry.size = found.st_size if entry.isreg() else 0
    yield entry.tobuf(tarfile.GNU_FORMAT)  # BuildKit looks for an archive in the first kilobyte only
    if left:
        with path.open("rb") as file:
            while left:
                if not (data := file.read(min(left, _PART_SIZE_BYTES))):
                    raise InputError(f"The file {path} changed while it was sent; build again.")
                left -= len(data)
                yield data
        yield bytes(-entry.size % tarfile.BLOCKSIZE)


def read_secrets(build: Build) -> dict[str, bytes]:
    """The build's secrets by id, without those whose variable is not set.  Raises OSError."""
    return {
        name: read_bounded(str(source), MAX_SECRET_SIZE_BYTES) if isinstance(source, Path) else os.fsencode(source)
        for name, source in build.secrets.items()
        if source is not None
    }


def base_images(dockerfile: str, args: Mapping[str, str]) -> set[str]:
    """The images of FROM, `--from` and `# syntax`, with the values of these arguments."""
    text, values = _CONTINUATION.sub(" ", dockerfile), dict(args)
    for name, default in _DEFAULT.findall(" ".join(_ARG.findall(text))):
        values.setdefault(name, _expanded(default, values))
    stages = _FROM.findall(text)
    words = [*(image for image, _ in stages), *_OTHER_IMAGE.findall(text), "$BUILDKIT_SYNTAX"]
    others = {"", "scratch", *(name.lower() for _, name in stages), *map(str, range(len(stages)))}
    return {image for word in words if (image := _expanded(word, values)).lower() not in others}


def _expanded(word: str, values: Mapping[str, str]) -> str:
    def value_of(found: re.Match[str]) -> str:
        value = values.get(found[1] or found[2], "")
        return _expanded(found[4], values) if found[3] == ("+" if value else "-") else value

    return _VARIABLE.sub(value_of, re.sub("[\"']", "", word))
