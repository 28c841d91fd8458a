"""The one line of a failed container's output that best says why it failed."""

import re
from collections.abc import Sequence

#: What runtimes and launchers print after an error's message.
_TRAILER = re.compile(
    r"""
      \s  # a frame of a stack trace, or the rest of a long message
    | \#\d+\s  # a frame of PHP
    | (Crash\sdump\sis\sbeing\swritten|Kernel\spid\sterminated|Runtime\sterminating\sduring\sboot)  # Erlang
    | [}\]]$
    | Node\.js\sv\d
    | npm\s(ERR!|error|notice)
    | (error\sCommand\sfailed|info\sVisit\s)  # yarn
    | exit\sstatus\s\d+$
    | note:\srun\swith\s`RUST_BACKTRACE
    | \(Background\son\sthis\serror  # SQLAlchemy
    | (LINE\s\d+|DETAIL|HINT|CONTEXT):\s | \^$  # PostgreSQL's clients
    """,
    re.VERBOSE,
)
_ERROR = re.compile(r"(error|exception)\b|\.errors\.|\b(panic|panicked|fatal)\b", re.IGNORECASE)


def telling_line(lines: Sequence[str]) -> str:
    """Return the last line or, if that only follows an error's message, the last line that names an error."""
    if not lines:
        return ""
    if not _TRAILER.match(lines[-1]):
        return lines[-1]
    return next(filter(_names_error, reversed(lines)), lines[-1])


def _names_error(line: str) -> bool:
    return not _TRAILER.match(line) and bool(_ERROR.search(line))
