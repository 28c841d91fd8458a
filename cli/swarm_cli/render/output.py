"""All text that goes to the user's terminal, and how text from elsewhere is kept from controlling it.

A host name, an error of a task or a label may hold escape sequences, which could rename the window, hide lines or type
commands.  `echo` and tables show such characters as `\\x1b` instead of sending them, and commands print with nothing
else (ruff refuses `click.echo`).  JSON and YAML have escapes of their own, so `echo` changes nothing in them.
"""

import re
from typing import Any

import click
from swarm_api.text._quoting import on_one_line

#: Control characters, what changes the direction or order of text, invisible line breaks, and lone surrogates.
_UNSAFE = re.compile("[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ud800-\udfff]")
_KEPT = "\n\t"


def printable(text: str) -> str:
    """The text with every character that could control a terminal as its escape; line breaks and tabs are kept."""
    return _UNSAFE.sub(_escape, text.replace("\r\n", "\n"))


def one_line(text: str) -> str:
    """`printable`, with line breaks and tabs as spaces: for a cell of a table."""
    return printable(text.replace("\n", " ").replace("\t", " "))


def is_printable(text: str) -> bool:
    """Whether `printable` would change nothing."""
    return printable(text) == text


def as_json(data: Any, *, indent: int | None = None) -> str:
    """Plain data as JSON, in which such characters are JSON's own escapes."""
    import json

    text = json.dumps(data, indent=indent, ensure_ascii=False)
    return _UNSAFE.sub(lambda found: found[0] if found[0] in _KEPT else f"\\u{ord(found[0]):04x}", text)


def _escape(found: re.Match[str]) -> str:
    character = found.group()
    if character in _KEPT:
        return character
    return f"\\x{ord(character):02x}" if ord(character) < 256 else f"\\u{ord(character):04x}"


def echo(text: str = "", *, err: bool = False, nl: bool = True, color: str | None = None) -> None:
    """Print a text, to standard error with `err`; `color` is for terminals."""
    click.secho(printable(text), err=err, nl=nl, fg=color)


def warn(text: str) -> None:
    """Print a warning to standard error."""
    echo(f"Warning: {on_one_line(text)}", err=True)


def note(text: str) -> None:
    """Print a remark that asks for nothing to standard error."""
    echo(f"Note: {on_one_line(text)}", err=True)


def echo_titled(title: str, text: str) -> None:
    """Print a line that begins with a title, which is bold on a terminal."""
    click.echo(click.style(printable(title), bold=True) + printable(text))
