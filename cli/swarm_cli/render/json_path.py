r"""Templates as in `kubectl -o jsonpath='{range .nodes[*]}{.id}{"\n"}{end}'`.

The paths are JSONPath (RFC 9535) into what `--format json` prints.  The braces, `range`, quoted texts and `\.` in a
name are kubectl's additions.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import jsonpath

from swarm_cli.errors import InputError
from swarm_cli.render.output import as_json

_QUOTED = r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"""
_ACTION = re.compile(rf"""(\{{(?:{_QUOTED}|[^{{}}"'])*\}})""")
_DOTTED_NAME = re.compile(rf"{_QUOTED}|\.((?:[\w/-]+\\\.)+[\w/-]+)")


@dataclass(frozen=True, slots=True)
class _Query:
    """A path; with a `body`, that is repeated for each of its values."""

    path: jsonpath.JSONPath | jsonpath.CompoundJSONPath
    is_absolute: bool
    body: "list[str | _Query] | None"


class JsonPathTemplate:
    """A parsed template."""

    def __init__(self, text: str) -> None:
        """A path alone needs no braces.  InputError says what is wrong."""
        pieces = _ACTION.split(text if "{" in text else f"{{{text}}}")
        self._parts = _parse(iter(pieces), is_in_range=False)

    def apply(self, document: Any) -> str:
        """The text for plain data: the values of a path stand between spaces, and one without any prints nothing."""
        return "".join(_texts(self._parts, document, document))


def _parse(pieces: Iterator[str], *, is_in_range: bool) -> list[str | _Query]:
    parts: list[str | _Query] = []
    for piece in pieces:
        if not _ACTION.fullmatch(piece):
            if "{" in piece:
                raise InputError(f"{piece!r} lacks a closing brace or quotation mark.")
            parts.append(piece)
        elif (action := piece[1:-1].strip()) == "end":
            if not is_in_range:
                raise InputError("There is an {end} without its {range ...}.")
            return parts
        elif action.startswith("range "):
            parts.append(_query(action.removeprefix("range").strip(), _parse(pieces, is_in_range=True)))
        else:
            parts.append(_unquoted(action) if re.fullmatch(_QUOTED, action) else _query(action))
    if is_in_range:
        raise InputError("There is a {range ...} without its {end}.")
    return parts


def _unquoted(text: str) -> str:
    try:
        return str(json.loads(f'"{text[1:-1]}"', strict=False))
    except ValueError:
        raise InputError(f'{text} is not a text; write it as in JSON, such as "\\n".') from None


def _query(text: str, body: list[str | _Query] | None = None) -> _Query:
    path = _DOTTED_NAME.sub(lambda found: str([found[1].replace("\\", "")]) if found[1] else found[0], text)
    path = re.sub(r"^[$@]?(\.(?=\[|$))?", "$", path)
    try:
        return _Query(jsonpath.compile(path), text.startswith("$"), body)
    except jsonpath.JSONPathError as error:
        raise InputError(f"{text!r} is not a JSONPath such as .nodes[*].id: {error.args[0]}.") from None


def _texts(parts: list[str | _Query], current: Any, document: Any) -> Iterator[str]:
    for part in parts:
        if isinstance(part, str):
            yield part
            continue
        root = document if part.is_absolute else current
        values = part.path.findall(json.dumps(root) if isinstance(root, str) else root)  # it takes a text for JSON
        if part.body is None:
            yield " ".join(value if isinstance(value, str) else as_json(value) for value in values)
        else:
            for value in values:
                yield from _texts(part.body, value, document)
