"""Variables: the shell's, those of `.env`, and env files.

The format is Compose's: `NAME=value`, `export NAME=value`, comments, single quotes (taken as they are) and
double quotes (escapes and variables), values over several lines inside quotes.
"""

import re
from collections import ChainMap
from collections.abc import Mapping, Sequence
from pathlib import Path

from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.compose.interpolate import Lookup, Template
from swarm_api.compose.reader import MAX_CHARACTERS
from swarm_api.files.bounded_file import ENV_FILE_BYTES

Variables = Mapping[str, str | None]  # None: a NAME without a value

_NONE: Variables = {}
_NAME = re.compile(r"(?:export[ \t]+)?([\w.\-\[\]]+)[ \t]*")
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$$", "'": "'"}


class EnvFiles:
    """Reads the env files of services: each once, and again where a variable that it uses has another value."""

    def __init__(self, files: FileSource = DISK) -> None:
        self._files = files
        self._read: dict[tuple[Path, bool], tuple[dict[str, object], Variables]] = {}  # with the variables it used
        self._repeated_bytes = 0

    def read(self, path: Path, lookup: Lookup, earlier: Variables, *, is_raw: bool = False) -> Variables:
        """As `read_env_file`."""
        if (path, is_raw) in self._read:
            used, found = self._read[path, is_raw]
            if all(values == (lookup(name), earlier.get(name)) for name, values in used.items()):
                return found
            self._repeated_bytes += self._files.size(path)
            if self._repeated_bytes > MAX_CHARACTERS:
                raise TooLargeError(f"The env file {path} is read with other variables too often; make it smaller.")
        used = {}

        def noted(name: str) -> str | None:
            used[name] = (lookup(name), earlier.get(name))
            return lookup(name)

        self._read[path, is_raw] = used, read_env_file(path, noted, earlier, is_raw=is_raw, files=self._files)
        return self._read[path, is_raw][1]


def read_env_file(
    path: Path, lookup: Lookup, earlier: Variables = _NONE, *, is_raw: bool = False, files: FileSource = DISK
) -> Variables:
    """The variables of an env file, as `parse_env` gives them.  ComposeError when it cannot be read."""
    try:
        text = files.read(path, ENV_FILE_BYTES).decode("utf-8-sig")
    except FileNotFoundError:
        raise ComposeError(f"The env file {path} does not exist.") from None
    except OSError as error:
        raise ComposeError(f"The env file {path} cannot be read: {error.strerror}.") from error
    except UnicodeDecodeError as error:
        raise ComposeError(f"The env file {path} is not UTF-8 text (byte {error.start}).") from error
    return _raw(text) if is_raw else parse_env(text, str(path), lookup, earlier)


def _raw(text: str) -> dict[str, str | None]:
    lines = [line for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")]
    return {line.partition("=")[0].strip(): line.partition("=")[2] if "=" in line else None for line in lines}


def parse_env(text: str, name: str, lookup: Lookup, earlier: Variables = _NONE) -> Variables:
    """The variables in `text`. A value may use what `lookup` knows, else the lines before it, else `earlier` files."""
    parser = _EnvParser(text, name, lookup, earlier)
    parser.run()
    return parser.found


class _EnvParser:
    def __init__(self, text: str, name: str, lookup: Lookup, earlier: Variables) -> None:
        self._text = text.replace("\r\n", "\n")
        self._name = name
        self._lookup = lookup
        self._at = 0
        self.found: dict[str, str | None] = {}
        self._known = with_fallback(lookup, ChainMap(self.found, dict(earlier)))

    def run(self) -> None:
        while self._skip_blank():
            match = _NAME.match(self._text, self._at)
            if match is None:
                raise self._error("a line must be NAME=value")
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
            raise self._error("a line must be NAME=value")
        self._at = self._line_end()
        return self._lookup(name)

    def _value(self) -> str:
        while self._take(" \t"):
            continue
        quote = self._text[self._at : self._at + 1]
        if quote in ("'", '"'):
            return self._quoted(quote)
        end = self._line_end()
        value = self._text[self._at : end].partition(" #")[0].strip()
        self._at = end
        return self._substitute(value)

    def _quoted(self, quote: str) -> str:
        pattern = r"'((?:[^'\\]|\\.)*)'" if quote == "'" else r'"((?:[^"\\]|\\.)*)"'
        match = re.compile(pattern, re.DOTALL).match(self._text, self._at)
        if match is None:
            raise self._error(f"the quote {quote} is never closed")
        self._at = match.end()
        if quote == "'":
            return match.group(1).replace("\\'", "'")
        escaped = re.sub(r"\\(.)", lambda m: _ESCAPES.get(m.group(1), m.group(0)), match.group(1), flags=re.DOTALL)
        return self._substitute(escaped)

    def _substitute(self, value: str) -> str:
        try:
            return Template(value).substitute(self._known, lambda _: None)
        except ValueError as error:
            raise self._error(str(error)) from error

    def _line_end(self) -> int:
        end = self._text.find("\n", self._at)
        return len(self._text) if end < 0 else end

    def _error(self, problem: str) -> ComposeError:
        line = self._text.count("\n", 0, self._at) + 1
        return ComposeError(f"{self._name}:{line}: {problem}.")


def filled(variables: Variables, lookup: Lookup) -> dict[str, str | None]:
    """The variables; a NAME without a value has the one that `lookup` knows, if any."""
    return {name: lookup(name) if value is None else value for name, value in variables.items()}


def with_fallback(outer: Lookup, variables: Variables) -> Lookup:
    """Finds a variable by `outer`, and else among these."""

    def lookup(name: str) -> str | None:
        value = outer(name)
        return variables.get(name) if value is None else value

    return lookup


def layered(outer: Lookup, folder: Path, env_files: Sequence[str], files: FileSource = DISK) -> Lookup:
    """How a project finds a variable: by `outer`, then in the given env files, or else in the folder's `.env`.

    `outer` is the shell, or the project that includes this one.
    """
    found: dict[str, str | None] = {}
    for path in [Path(name) for name in env_files] or [folder / ".env"]:
        if env_files or files.is_file(path):
            found.update(read_env_file(path, outer, found, files=files))
    return with_fallback(outer, found)
