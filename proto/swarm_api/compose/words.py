"""A command that is one string, split into words as compose does it.

That is almost as a shell would, but nothing is expanded.  A backslash escapes any character, also inside double quotes,
and `\\n` and `\\t` are a line break and a tab.  The command ends at an operator such as `&&`, since no shell runs it.
"""

import re
from typing import Any

from swarm_api.compose.section import Section, scalar_text

_PART = re.compile(
    r"""'(?P<single>[^']*)'
    | "(?P<double>(?:[^"\\]|\\.)*+)"
    | (?P<plain>`[^`]*`|\$\([^)]*\)|\\.|[^ \t\r\n'"\\;&|<>`$]+|\$(?!\())
    | (?P<blank>[ \t\r\n]+)""",
    re.DOTALL | re.VERBOSE,
)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED = {"n": "\n", "t": "\t"}
_OPERATORS = ";&|<>"


def words(value: Any) -> list[str]:
    """The words of a command, which is a list or a string; ValueError when it cannot be split."""
    return _split(value)[0]


def take_words(section: Section, key: str) -> list[str] | None:
    """Take a command, as `Section.parse` does; a warning names what follows its end."""
    found, rest = section.parse(key, _split) or (None, "")
    if rest.strip(" \t\r\n;"):
        section.warnings.add(
            (*section.position, key),
            f"ends before {rest.strip()[:40]!r}, as in docker compose, since no shell runs it; write sh -c '...'.",
        )
    return found


def _split(value: Any) -> tuple[list[str], str]:
    """The words, and the text from the first operator on."""
    if isinstance(value, list):
        return [scalar_text(word) for word in value], ""
    text, at = str(value), 0
    found: list[list[str]] = [[]]
    while part := _PART.match(text, at):
        at = part.end()
        if part.lastgroup == "blank":
            found.append([])
        elif part.lastgroup == "single":
            found[-1].append(part["single"])
        else:
            escaped = part["plain"] or part["double"]
            found[-1].append(_ESCAPE.sub(lambda one: _ESCAPED.get(one[1], one[1]), escaped))
    if at < len(text) and text[at] not in _OPERATORS:
        raise ValueError(f"the command cannot be split into words: {text[at]!r} at character {at + 1} is never closed")
    if text.startswith(">", at) and (descriptor := "".join(found[-1])).isdigit():  # `2>&1`
        found.pop()
        at -= len(descriptor)
    return ["".join(parts) for parts in found if parts], text[at:]
