"""Variables: the shell's, those of `.env`, and env files.

The format is Compose's: `NAME=value`, `export NAME=value`, comments, single quotes (taken as they are) and
double quotes (escapes and variables), values over several lines inside quotes.
"""

import re
from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose._notes import unset_warning
from swarm_api.compose.file_source import DISK, DiskFiles, FileSource
from swarm_api.compose.interpolate import Lookup, Template
from swarm_api.compose.reader import MAX_CHARACTERS
from swarm_api.files.bounded_file import ENV_FILE_BYTES
from swarm_api.files.user_text import KEEP_BYTES, decode, line_of, odd_space_in, require_text, setting_lines

Variables = Mapping[str, str | None]  # None: a NAME without a value
Warn = Callable[[str], None]

_MAX_WARNINGS = 20  # for one file
_NONE: Variables = {}
_NAME = re.compile(r"(?:export[ \t]+)?([\w.\-\[\]]+)[ \t]*")
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$$", "'": "'"}


class _Unreadable(str):
    """Stands for a value that is not text. Compose reads such a `.env`, so only a use of that variable is refused."""

    __slots__ = ("error",)
    error: ComposeError


class EnvFiles:
    """Reads the env files of services: each once, and again where a variable that it uses has another value."""

    def __init__(self, files: FileSource = DISK, warn: Warn | None = None) -> None:
        self._files = files
        self._warn = warn
        self._read: dict[tuple[Path, bool], tuple[dict[str, object], Variables]] = {}  # with the variables it used
        self._repeated_bytes = 0

    def read(self, path: Path, lookup: Lookup, earlier: Variables, *, is_raw: bool = False) -> Variables:
        """As `read_env_file`."""
        if (path, is_raw) in self._read:
            used, found = self._read[path, is_raw]
            if all(values == (lookup(name), earlier.get(name)) for name, values in used.items()):
                return found
            self._repeated_bytes += self._files.status(path).size_bytes
            if self._repeated_bytes > MAX_CHARACTERS:
                raise TooLargeError(f"The env file {path} is read with other variables too often; make it smaller.")
        used = {}

        def noted(name: str) -> str | None:
            used[name] = (lookup(name), earlier.get(name))
            return lookup(name)

        found = read_env_file(path, noted, earlier, is_raw=is_raw, files=self._files, warn=self._warn)
        self._read[path, is_raw] = used, found
        return found


def read_env_file(
    path: Path,
    lookup: Lookup,
    earlier: Variables = _NONE,
    *,
    is_raw: bool = False,
    files: FileSource = DISK,
    warn: Warn | None = None,
) -> Variables:
    """The variables of an env file, as `parse_env` gives them.  ComposeError when it cannot be read."""
    variables = _read(path, lookup, earlier, is_raw=is_raw, files=files, warn=warn)
    return {name: _readable(value) for name, value in variables.items()}


def _readable(value: str | None) -> str | None:
    if isinstance(value, _Unreadable):
        raise value.error
    return value


def _unreadable_file(path: Path | str, error: OSError) -> ComposeError:
    return ComposeError(f"The env file {path} cannot be read: {error.strerror}.")


def _read(
    path: Path, lookup: Lookup, earlier: Variables, *, is_raw: bool, files: FileSource, warn: Warn | None
) -> Variables:
    try:
        data = files.read(path, ENV_FILE_BYTES)
        return _raw(data) if is_raw else parse_env(decode(data, KEEP_BYTES), str(path), lookup, earlier, warn)
    except FileNotFoundError:
        raise ComposeError(f"The env file {path} does not exist.") from None
    except OSError as error:
        raise _unreadable_file(path, error) from error


def _raw(data: bytes) -> dict[str, str | None]:
    lines = setting_lines(data)
    return {line.partition("=")[0].strip(): line.partition("=")[2] if "=" in line else None for line in lines}


def parse_env(text: str, name: str, lookup: Lookup, earlier: Variables = _NONE, warn: Warn | None = None) -> Variables:
    """The variables in `text`. A value may use what `lookup` knows, else the lines before it, else `earlier` files."""
    parser = _EnvParser(text, name, lookup, earlier)
    parser.run()
    if warn:
        for variable, line in parser.unset.items():
            text = f"The variable {variable} is not set; an empty string is used. Write $$ for a plain $."
            warn(unset_warning(variable, f"{name}:{line}: {text}"))
    return parser.found


class _EnvParser:
    def __init__(self, text: str, name: str, lookup: Lookup, earlier: Variables) -> None:
        self._text = text.replace("\r\n", "\n")
        self._name = name
        self._lookup = lookup
        self._at = 0
        self.found: dict[str, str | None] = {}
        self.unset: dict[str, int] = {}  # the line that first asks for each
        self._known = with_fallback(lookup, ChainMap(self.found, dict(earlier)))

    def run(self) -> None:
        while self._skip_blank():
            match = _NAME.match(self._text, self._at)
            if match is None:
                raise self._not_a_setting()
            self._at = match.end()
            self.found[match.group(1)] = self._value() if self._take("=:") else self._bare(match.group(1))

    def _skip_blank(self) -> bool:
        while self._at < len(self._text):
            if self._text[self._at] == "#":
                self._at = self._line_end()
            elif self._text[self._at].isspace():
                self._at += 1
            else:
                return True
        return False

    def _take(self, characters: str) -> bool:
        if self._at < len(self._text) and self._text[self._at] in characters:
            self._at += 1
            return True
        return False

    def _bare(self, name: str) -> str | None:
        if self._text[self._at : self._line_end()].partition("#")[0].strip():
            raise self._not_a_setting()
        self._at = self._line_end()
        return self._lookup(name)

    def _value(self) -> str:
        while self._take(" \t"):
            continue
        quote = self._text[self._at : self._at + 1]
        if quote in ("'", '"'):
            return self._quoted(quote)
        end = self._line_end()
        value = self._text[self._at : end].partition(" #")[0]
        unreadable = self._unreadable(self._at, self._at + len(value))
        self._at = end
        return unreadable or self._substitute(value.strip())

    def _quoted(self, quote: str) -> str:
        pattern = r"'((?:[^'\\]|\\.)*)'" if quote == "'" else r'"((?:[^"\\]|\\.)*)"'
        match = re.compile(pattern, re.DOTALL).match(self._text, self._at)
        if match is None:
            raise self._error(f"the quote {quote} is never closed")
        self._at = match.end()
        if unreadable := self._unreadable(*match.span()):
            return unreadable
        if quote == "'":
            return match.group(1).replace("\\'", "'")
        escaped = re.sub(r"\\(.)", lambda m: _ESCAPES.get(m.group(1), m.group(0)), match.group(1), flags=re.DOTALL)
        return self._substitute(escaped)

    def _unreadable(self, start: int, end: int) -> _Unreadable | None:
        try:
            require_text(self._text, start, end)
        except OSError as error:
            value = _Unreadable(self._text[start:end])
            value.error = _unreadable_file(self._name, error)
            return value
        return None

    def _substitute(self, value: str) -> str:
        template = Template(value)
        try:
            return template.substitute(self._known, self._note_unset)
        except ValueError as error:
            raise self._error(str(error)) from error

    def _note_unset(self, variable: str) -> None:
        if variable not in self.unset and len(self.unset) < _MAX_WARNINGS:
            self.unset[variable] = line_of(self._text, self._at)

    def _not_a_setting(self) -> ComposeError:
        require_text(self._text, self._at, self._at + 1)
        unexpected = self._text[self._at : self._at + 1]
        return self._error(odd_space_in(unexpected) or "a line must be NAME=value")

    def _line_end(self) -> int:
        end = self._text.find("\n", self._at)
        return len(self._text) if end < 0 else end

    def _error(self, problem: str) -> ComposeError:
        return ComposeError(f"{self._name}:{line_of(self._text, self._at)}: {problem}.")


def filled(variables: Variables, lookup: Lookup) -> dict[str, str | None]:
    """The variables; a NAME without a value has the one that `lookup` knows, if any."""
    return {name: lookup(name) if value is None else value for name, value in variables.items()}


def with_fallback(outer: Lookup, variables: Variables) -> Lookup:
    """Finds a variable by `outer`, and else among these."""

    def lookup(name: str) -> str | None:
        value = outer(name)
        return _readable(variables.get(name)) if value is None else value

    return lookup


def layered(
    outer: Lookup, folder: Path, env_files: Sequence[str], files: FileSource = DISK, warn: Warn | None = None
) -> Lookup:
    """How a project finds a variable: by `outer`, then in the given env files, or else in the folder's `.env`.

    `outer` is the shell, or the project that includes this one.
    """
    found: dict[str, str | None] = {}
    for path in [Path(name) for name in env_files] or [folder / ".env"]:
        if env_files and isinstance(files, DiskFiles):
            files.expect_env_file(path)
        if env_files or files.is_file(path):
            found.update(_read(path, outer, found, is_raw=False, files=files, warn=warn))
    return with_fallback(outer, found)
