"""Output templates as in `docker ... --format '{{.Name}}: {{json .Spec}}'`.

What a template can name are the columns of the command's table, and the fields of the API (as `--format json` prints
them), in any case and with or without `_`.  Of Go's functions there are `json`, `join` and `index`; for conditions and
loops there is JSONPath (json_path.py).
"""

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from google.protobuf.message import Message
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import Annotations

from swarm_cli.errors import InputError
from swarm_cli.render.output import as_json, echo
from swarm_cli.render.plain_data import field_data, to_data
from swarm_cli.render.text import Column, Table, plain_lines

_ACTION = re.compile(r"\{\{-?\s*(.*?)\s*-?\}\}", re.DOTALL)
_NOT_IN_NAMES = re.compile(r"[\s_-]")
_TABLE = "table "
_REMEDY = "use --format json with jq for more"
_ARGUMENTS = {"json": 1, "join": 2, "index": 2}
#: Docker's names of the fields that templates name most.
_DOCKER_NAMES = {"tasktemplate": "task", "containerspec": "container", "addr": "address"}


@dataclass(frozen=True, slots=True)
class _Action:
    """What stands between braces: a path, and a function that is applied to its value."""

    path: tuple[str, ...]
    function: str = ""
    argument: str = ""

    def __str__(self) -> str:
        return "." + ".".join(self.path)


@dataclass(frozen=True, slots=True)
class Template:
    """A parsed template; `is_table`: it began with `table`, so its texts are columns between tabs, with titles."""

    parts: tuple[str | _Action, ...]
    is_table: bool = False

    @property
    def titles(self) -> list[str]:
        """`CURRENT STATE` for `{{.CurrentState}}`."""
        return "".join(part if isinstance(part, str) else _title(part) for part in self.parts).split("\t")

    def apply(self, scope: Any) -> str:
        """The text for a value: a message, plain data, or a `Scope`.  InputError for a field that does not exist."""
        return "".join(part if isinstance(part, str) else _evaluate(part, scope) for part in self.parts)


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
        table = Table([Column(title) for title in template.titles], [line.split("\t") for line in lines])
        lines = plain_lines(table)
    for line in lines:
        echo(line)


def is_template(text: str) -> bool:
    """Whether a format is a template, and not a word such as `json`."""
    return "{{" in text


def parse(text: str) -> Template:
    r"""Parse a template; `\t` and `\n` stand for a tab and a new line, as in Docker.  InputError says what is wrong."""
    is_table = text.startswith(_TABLE)
    text = text.removeprefix(_TABLE).replace(r"\t", "\t").replace(r"\n", "\n")
    pieces = _ACTION.split(text)
    parts = tuple(_action(piece) if index % 2 else piece for index, piece in enumerate(pieces) if piece or index % 2)
    if any("{{" in part or "}}" in part for part in parts if isinstance(part, str)):
        raise InputError(f"The template {text!r} has a '{{{{' without its '}}}}', or the other way round.")
    return Template(parts, is_table)


def _action(text: str) -> _Action:
    try:
        words = shlex.split(text)
    except ValueError:
        raise InputError(f"{{{{{text}}}}} has a quotation mark without its other one.") from None
    function = words.pop(0) if words and words[0] in _ARGUMENTS else ""
    if function == "join" and len(words) == 1:
        words.append(", ")
    if len(words) != _ARGUMENTS.get(function, 1) or not words[0].startswith("."):
        raise InputError(
            f"{{{{{text}}}}} is not supported: write a field such as {{{{.Name}}}}, {{{{json .Spec}}}}, "
            f'{{{{join .List ","}}}} or {{{{index .Labels "key"}}}}; {_REMEDY}.'
        )
    path = tuple(name for name in words[0].split(".") if name)
    return _Action(path, function, words[1] if len(words) > 1 else "")


def _title(action: _Action) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])|_", " ", action.path[-1] if action.path else "").upper()


def _evaluate(action: _Action, scope: Any) -> str:
    value = scope
    for name in action.path:
        value = _field(value, name, action)
    value = to_data(value.source if isinstance(value, Scope) else value)
    return _FUNCTIONS[action.function](value, action)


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
    return part if isinstance(part, Message) else field_data(field, part)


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


def _text(value: Any, _action: _Action | None = None) -> str:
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


def _index(value: Any, action: _Action) -> str:
    if isinstance(value, list) and action.argument.isdecimal():
        return _text(next(iter(value[int(action.argument) :]), None))
    if not isinstance(value, dict | None):
        raise InputError(f"{action} has no {action.argument!r}: it is not a map.")
    return _text((value or {}).get(action.argument))


_FUNCTIONS: dict[str, Callable[[Any, _Action], str]] = {
    "": _text,
    "json": _json,
    "join": _join,
    "index": _index,
}
