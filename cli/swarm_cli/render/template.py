"""Output templates as in `docker ... --format '{{.Name}}: {{json .Spec}}'`.

What a template can name are the columns of the command's table, and the fields of the API (as `--format json` prints
them), in any case and with or without `_`.  Of Go's templates there are `range`, `if` and `else`, and the
functions of `_FUNCTIONS`; there are no pipelines and no parentheses.
"""

import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from google.protobuf.message import Message
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node
from swarm_api.text.plain_data import field_data, to_data
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import Annotations

from swarm_cli.errors import InputError
from swarm_cli.render.output import as_json, echo
from swarm_cli.render.text import Column, Table, plain_lines

_ACTION = re.compile(r"(?:\s*\{\{-|\{\{)(.*?)(?:-\}\}\s*|\}\})", re.DOTALL)  # `-` trims the text next to it
_BLOCK = re.compile(r"(?:if|(range)(?:\s+(?:(\$\w+)\s*,\s*)?(\$\w+)\s*:=)?)\s+(.*)", re.DOTALL)
_TWO_FIELDS = re.compile(r"\w+\s+\S+\s+[.$]")  # a second argument is a constant
_STRING = re.compile(r'"([^"]*)"')
_NOT_IN_NAMES = re.compile(r"[\s_-]")
_INDEX = re.compile(r"[0-9]{1,9}")
_MAX_BLOCKS = 100  # they may be nested, and are read by recursion
_TABLE = "table "
_REMEDY = "use --format json with jq for more"
_ARGUMENTS = {"json": 1, "println": 1, "join": 2, "index": 2, "eq": 2, "ne": 2}
#: Docker's names of the fields that templates name most.
_DOCKER_NAMES = {"tasktemplate": "task", "containerspec": "container", "addr": "address"}


@dataclass(frozen=True, slots=True)
class _Action:
    """What stands between braces: a path, and a function that is applied to its value."""

    start: str  #: of the path: `.` or a variable
    path: tuple[str, ...]
    function: str = ""
    argument: str = ""

    def __str__(self) -> str:
        return ".".join((self.start.strip("."), *self.path)) or "."


@dataclass(frozen=True, slots=True)
class _Block:
    """`if` or `range` up to its `end`; `otherwise` is what follows `else`."""

    action: _Action
    body: "tuple[_Part, ...]"
    otherwise: "tuple[_Part, ...]"
    is_range: bool
    key_variable: str
    item_variable: str


_Part = str | _Action | _Block


@dataclass(frozen=True, slots=True)
class Template:
    """A parsed template; `is_table`: it began with `table`, so its texts are columns between tabs, with titles."""

    parts: tuple[_Part, ...]
    is_table: bool = False

    @property
    def titles(self) -> list[str]:
        """`CURRENT STATE` for `{{.CurrentState}}`."""
        return "".join(map(_title, self.parts)).split("\t")

    def apply(self, scope: Any) -> str:
        """The text for a value: a message, plain data, or a `Scope`.  InputError for a field that does not exist."""
        return "".join(_texts(self.parts, {".": scope, "$": scope}))


@dataclass(frozen=True, slots=True)
class Scope:
    """An object with names of its own for some of its values: those of a table's columns, `name` and `labels`."""

    names: Mapping[str, Any]
    source: Any


def scope_of(source: Any, columns: Mapping[str, str] = MappingProxyType({})) -> Scope:
    """What a template sees of an object, or of the row of a table that shows it."""
    annotations = getattr(source, "annotations", None) or getattr(getattr(source, "spec", None), "annotations", None)
    names: dict[str, Any] = {}
    if isinstance(source, Node):
        names["name"] = node_name(source)
    elif isinstance(annotations, Annotations):
        names["name"] = annotations.name
    if isinstance(annotations, Annotations):
        names["labels"] = dict(sorted(annotations.labels.items()))
    return Scope({**names, **{title.lower(): text for title, text in columns.items()}}, source)


def print_with(text: str, scopes: Iterable[Any]) -> None:
    """Print a line for each value, as the template `text` says."""
    template = parse(text)
    lines = [template.apply(scope) for scope in scopes]
    if template.is_table:
        table = Table([Column(title) for title in template.titles], [_cells(line, template) for line in lines])
        lines = plain_lines(table)
    for line in lines:
        echo(line)


def _cells(line: str, template: Template) -> list[str]:
    """A cell for each title, whatever tabs a value or a `range` has added."""
    return line.split("\t", len(template.titles) - 1)


def is_template(text: str) -> bool:
    """Whether a format is a template, and not a word such as `json`."""
    return "{{" in text


def parse(text: str) -> Template:
    r"""Parse a template; `\t` and `\n` stand for a tab and a new line, as in Docker.  InputError says what is wrong."""
    is_table = text.startswith(_TABLE)
    text = text.removeprefix(_TABLE).replace(r"\t", "\t").replace(r"\n", "\n")
    pieces = _ACTION.split(text)
    if any("{{" in piece or "}}" in piece for piece in pieces[::2]):
        raise InputError(f"The template {text!r} has a '{{{{' without its '}}}}', or the other way round.")
    pieces[1::2] = map(str.strip, pieces[1::2])
    if sum(1 for action in pieces[1::2] if _BLOCK.fullmatch(action)) > _MAX_BLOCKS:
        raise InputError(f"A template can have at most {_MAX_BLOCKS} of {{{{range}}}} and {{{{if}}}}; {_REMEDY}.")
    parts, closer = _parts(enumerate(pieces))
    if closer:
        raise InputError(f"{{{{{closer}}}}} belongs to no {{{{range}}}} or {{{{if}}}}.")
    return Template(parts, is_table)


def _parts(pieces: Iterator[tuple[int, str]]) -> tuple[tuple[_Part, ...], str]:
    """The parts up to the next `else` or `end`, and which of them it is.  Texts have even numbers, actions odd ones."""
    parts: list[_Part] = []
    for number, piece in pieces:
        if number % 2 == 0:
            parts.append(piece)
        elif piece in ("else", "end"):
            return tuple(parts), piece
        elif piece == "println":
            parts.append("\n")
        elif string := _STRING.fullmatch(piece):
            parts.append(string[1])
        elif head := _BLOCK.fullmatch(piece):
            parts.append(_block(head, pieces))
        else:
            parts.append(_action(piece))
    return tuple(parts), ""


def _block(head: re.Match[str], pieces: Iterator[tuple[int, str]]) -> _Block:
    is_range, key_variable, item_variable, action = head.groups("")
    body, closer = _parts(pieces)
    otherwise, closer = _parts(pieces) if closer == "else" else ((), closer)
    if closer != "end":
        raise InputError(f"{{{{{head[0]}}}}} lacks its {{{{end}}}}.")
    return _Block(_action(action), body, otherwise, bool(is_range), key_variable, item_variable)


def _action(text: str) -> _Action:
    try:
        words = shlex.split(text)
    except ValueError:
        raise InputError(f"{{{{{text}}}}} has a quotation mark without its other one.") from None
    function = words.pop(0) if words and words[0] in _ARGUMENTS else ""
    if function == "join" and len(words) == 1:
        words.append(", ")
    if len(words) != _ARGUMENTS.get(function, 1) or not words[0].startswith((".", "$")) or _TWO_FIELDS.match(text):
        raise InputError(
            f"{{{{{text}}}}} is not supported: write a field such as {{{{.Name}}}}, {{{{json .Spec}}}}, "
            f'{{{{join .List ","}}}}, {{{{index .Labels "key"}}}}, {{{{range .List}}}} or {{{{if eq .Name "web"}}}}; '
            f"{_REMEDY}."
        )
    start, *path = words[0].split(".")
    return _Action(start or ".", tuple(filter(None, path)), function, words[1] if len(words) > 1 else "")


def _title(part: _Part) -> str:
    if isinstance(part, str):
        return part
    if isinstance(part, _Block) and not part.is_range and "\t" in (titles := "".join(map(_title, part.body))):
        return titles
    path = (part.action if isinstance(part, _Block) else part).path
    return re.sub(r"(?<=[a-z])(?=[A-Z])|_", " ", path[-1] if path else "").upper()


def _texts(parts: Iterable[_Part], variables: Mapping[str, Any]) -> Iterator[str]:
    for part in parts:
        if isinstance(part, str):
            yield part
        elif isinstance(part, _Action):
            yield _text(_data(_evaluate(part, variables)))
        else:
            rounds = _rounds(part, variables)
            for inner in rounds:
                yield from _texts(part.body, inner)
            if not rounds:
                yield from _texts(part.otherwise, variables)


def _rounds(block: _Block, variables: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """The variables for each time that a block's body is printed.  As in Go, an object that is set counts as true."""
    value = _evaluate(block.action, variables)
    if not block.is_range:
        return [variables] if value else []
    if not isinstance(value, list | dict | None):
        raise InputError(f"{block.action} is neither a list nor a map, so {{{{range}}}} cannot go through it.")
    items = value.items() if isinstance(value, dict) else enumerate(value or ())
    return [{**variables, block.key_variable: key, block.item_variable: item, ".": item} for key, item in items]


def _evaluate(action: _Action, variables: Mapping[str, Any]) -> Any:
    if action.start not in variables:
        raise InputError(f"{action}: there is no variable {action.start}; only {{{{range}}}} declares some.")
    value = variables[action.start]
    for name in action.path:
        value = _field(value, name, action)
    return _FUNCTIONS[action.function](_data(value), action) if action.function else value


def _data(value: Any) -> Any:
    return to_data(value.source if isinstance(value, Scope) else value)


def _field(value: Any, name: str, action: _Action) -> Any:
    """A field by its name; None where it is not set.  InputError when there cannot be one."""
    if value is None:
        return None
    names: Mapping[str, Any] = {}
    if isinstance(value, Scope):
        names, value = value.names, value.source
        own = _same_name(name, names)
        if own and (len(action.path) == 1 or isinstance(names[own], dict)):
            return names[own]
    elif isinstance(value, dict):  # a map, such as labels, of which other objects may have other keys
        return value.get(_same_name(name, value))
    known = _fields(value)
    found = _same_name(name, known) or _same_name(_DOCKER_NAMES.get(_plain(name), ""), known)
    if not found and isinstance(value, Message):
        if "annotations" in known and _plain(name) in ("name", "labels"):  # Docker's .Spec.Name
            return _field(_field(value, "annotations", action), name, action)
        if _same_name(name, dict(value.DESCRIPTOR.oneofs_by_name)):  # Docker's .Spec.Mode.Replicated
            return value
    if not found:
        possible = list(dict.fromkeys([*names, *known]))
        hint = did_you_mean(name.lower(), possible) or f"; there are: {', '.join(possible) or 'none'}."
        raise InputError(f"{action}: there is no field {name}{hint}")
    if not isinstance(value, Message):
        return value[found]
    field, part = value.DESCRIPTOR.fields_by_name[found], getattr(value, found)
    if field.has_presence and not value.HasField(found):
        return None
    if isinstance(part, Message):
        return part
    is_messages = field.message_type is not None and not field.message_type.GetOptions().map_entry
    return list(part) if is_messages else field_data(field, part)  # a message knows which fields it can have


def _fields(value: Any) -> Mapping[str, Any]:
    """What can be looked up in a value, by name."""
    if isinstance(value, Message):
        return dict(value.DESCRIPTOR.fields_by_name)
    return value if isinstance(value, dict) else {}


def _same_name(name: str, known: Mapping[str, Any]) -> str:
    """The known name that is the same but for case, spaces, `_` and `-`; empty when there is none."""
    plain = _plain(name)
    return name if name in known else next((one for one in known if _plain(one) == plain), "")


def _plain(name: str) -> str:
    return _NOT_IN_NAMES.sub("", name).lower()


def _text(value: Any) -> str:
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    return value if isinstance(value, str) else _json(value)


def _json(value: Any, _action: _Action | None = None) -> str:
    return as_json(value)


def _join(value: Any, action: _Action) -> str:
    if not isinstance(value, list | None):
        raise InputError(f"{action} is not a list, so it cannot be joined.")
    return action.argument.join(map(_text, value or ()))


def _index(value: Any, action: _Action) -> Any:
    if isinstance(value, list) and _INDEX.fullmatch(action.argument):
        return next(iter(value[int(action.argument) :]), None)
    if not isinstance(value, dict | None):
        raise InputError(f"{action} has no {action.argument!r}: it is not a map.")
    return (value or {}).get(action.argument)


_FUNCTIONS: dict[str, Callable[[Any, _Action], Any]] = {
    "json": _json,
    "join": _join,
    "index": _index,
    "println": lambda value, _: f"{_text(value)}\n",
    "eq": lambda value, action: _text(value) == action.argument,
    "ne": lambda value, action: _text(value) != action.argument,
}
