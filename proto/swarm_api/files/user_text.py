"""The one reader of text that users write, however their editor has saved it and whatever the locale is.

Errors are OSErrors, so that callers report them with their other reasons why a file cannot be read.
"""

import codecs
import errno
import re
import unicodedata
from pathlib import Path

from swarm_api.files.bounded_file import read_bounded

#: What `decode` puts in place of each byte that is not UTF-8. In a comment it does no harm.
UNREADABLE = re.compile("[\udc80-\udcff]")
NOT_UTF_8 = "a character is not UTF-8 text; save the file as UTF-8"

_MARKED_ENCODINGS = {  # the mark of UTF-32 begins with that of UTF-16
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_ODD_SPACE = re.compile("[\u00a0\u1680\u2000-\u200d\u202f\u205f\u2060\u3000\ufeff]")
_LEADING_MARKS = re.compile("^\ufeff+", re.MULTILINE)  # in later lines, of files that were joined
_DOS_END_OF_FILE = "\x1a"


def decode(data: bytes) -> str:
    """Return the text with Unix line ends and without byte order marks. It may have UNREADABLE characters."""
    text = _characters(data).removesuffix(_DOS_END_OF_FILE)
    text = text.replace("\r\n", "\n") if "\n" in text else text.replace("\r", "\n")
    if "\0" in text:
        line = line_of(text, text.index("\0"))
        raise OSError(errno.EILSEQ, f"line {line} has a NUL character, so it is not UTF-8 text; save it as UTF-8")
    return _LEADING_MARKS.sub("", text)


def _characters(data: bytes) -> str:
    encoding = next((name for mark, name in _MARKED_ENCODINGS.items() if data.startswith(mark)), None)
    if encoding is None and data[:2].count(0) == 1 and data[-2:].count(0) == 1:
        encoding = "utf-16-le" if data[0] else "utf-16-be"
    if encoding is None:
        return data.decode(errors="surrogateescape")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        raise OSError(errno.EILSEQ, "it is not UTF-8 text, nor whole UTF-16; save it as UTF-8") from error


def read_text(path: str | Path, limit_bytes: int) -> str:
    """Return the decoded text of a file, or of standard input for `-`."""
    return decode(read_bounded(path, limit_bytes))


def read_value(path: str | Path, limit_bytes: int) -> str:
    """Return the token or key in a file that has no comments, without the spaces around it."""
    text = read_text(path, limit_bytes)
    if UNREADABLE.search(text):
        raise OSError(errno.EILSEQ, "it is not UTF-8 text; save it as UTF-8")
    return text.strip()


def secret_bytes(data: bytes) -> bytes:
    """Return a password or passphrase as UTF-8 without its line end. One that is not text keeps its bytes."""
    try:
        text = decode(data)
        return text.removesuffix("\n").encode()
    except (OSError, UnicodeEncodeError):
        return data.removesuffix(b"\n").removesuffix(b"\r")


def setting_lines(text: str) -> list[str]:
    """Return the lines that are neither empty nor comments. Raise OSError if one has an unreadable character."""
    lines = []
    for number, line in enumerate(text.split("\n"), start=1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        if UNREADABLE.search(line):
            raise OSError(errno.EILSEQ, f"in line {number}, {NOT_UTF_8}")
        lines.append(line)
    return lines


def line_of(text: str, position: int) -> int:
    """Return the number of the line, from 1, that has this position."""
    return text.count("\n", 0, position) + 1


def odd_space_in(text: str) -> str | None:
    """Describe the first character that looks like a plain space, or like nothing, with the remedy."""
    if (found := _ODD_SPACE.search(text)) is None:
        return None
    name = unicodedata.name(found[0]).lower()
    return f"there is an invisible character (U+{ord(found[0]):04X}, {name}); delete it, or type a plain space"
