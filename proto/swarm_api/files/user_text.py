"""The one reader of text that users write: UTF-8, or UTF-16 with a byte order mark, whatever the locale is.

Errors are OSErrors, so that callers report them with their other reasons why a file cannot be read.
"""

import errno
import re
import unicodedata
from pathlib import Path

import webencodings

from swarm_api.files.bounded_file import read_bounded

#: The `errors` for formats that Docker reads as bytes, so that their comments may be in any encoding.
KEEP_BYTES = "surrogateescape"

_ODD_SPACE = re.compile("[\x1a\u00a0\u1680\u2000-\u200d\u202f\u205f\u2060\u3000\ufeff]")
_LEADING_MARKS = re.compile("^\ufeff+", re.MULTILINE)  # in later lines, of files that were joined


def characters(data: bytes, errors: str = "strict") -> str:
    """Return a file's text with the line ends that it has."""
    try:
        text: str = webencodings.decode(data, webencodings.UTF8, errors)[0]
    except UnicodeDecodeError as error:
        before = plain_lines(error.object[: error.start].decode(error.encoding, errors))
        raise _not_utf_8(line_of(before, len(before))) from error
    return text


def decode(data: bytes, errors: str = "strict") -> str:
    """Return a file's text with Unix line ends."""
    text = plain_lines(characters(data, errors))
    if "\0" in text:  # as in UTF-32, and in UTF-16 without a mark
        line = line_of(text, text.index("\0"))
        raise OSError(errno.EILSEQ, f"line {line} has a NUL character, so it is not UTF-8 text; save the file as UTF-8")
    return text


def plain_lines(text: str) -> str:
    """Return the text with Unix line ends, and without byte order marks."""
    text = text.replace("\r\n", "\n") if "\n" in text else text.replace("\r", "\n")
    return _LEADING_MARKS.sub("", text)


def require_text(text: str, start: int, end: int) -> None:
    """Raise OSError if this part of what was read with KEEP_BYTES has bytes that are not text."""
    try:
        text[start:end].encode()
    except UnicodeEncodeError as error:
        raise _not_utf_8(line_of(text, start + error.start)) from error


def _not_utf_8(line: int) -> OSError:
    return OSError(errno.EILSEQ, f"line {line} is not UTF-8 text; save the file as UTF-8")


def read_text(path: str | Path, limit_bytes: int) -> str:
    """Return the decoded text of a file, or of standard input for `-`."""
    return decode(read_bounded(path, limit_bytes))


def read_value(path: str | Path, limit_bytes: int) -> str:
    """Return the token or key in a file, without the spaces around it."""
    return read_text(path, limit_bytes).strip()


def setting_lines(data: bytes) -> list[str]:
    """Return the lines of an env file that are neither empty nor comments."""
    text = decode(data, KEEP_BYTES)
    lines = []
    for line in re.finditer(".+", text):
        if line[0].strip() and not line[0].lstrip().startswith("#"):
            require_text(text, *line.span())
            lines.append(line[0])
    return lines


def line_of(text: str, position: int) -> int:
    """Return the number of the line, from 1, that has this position."""
    return text.count("\n", 0, position) + 1


def odd_space_in(text: str) -> str | None:
    """Describe the first character that looks like a plain space, or like nothing, with the remedy."""
    if (found := _ODD_SPACE.search(text)) is None:
        return None
    name = unicodedata.name(found[0], "control character").lower()
    return f"there is an invisible character (U+{ord(found[0]):04X}, {name}); delete it, or type a plain space"
