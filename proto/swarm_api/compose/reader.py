"""YAML as compose files use it: data, and the line of every part.

PyYAML reads YAML 1.1, where `yes` is true, `22:22` is a number in base 60 and `012` is ten.  Compose's own
reader (go-yaml v3) has dropped most of that, so plain scalars are resolved here, by its rules.  A key that
comes twice is an error, as it is there; so is an alias that contains itself.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import yaml
from yaml.composer import Composer

from swarm_api.compose import ComposeError, TooLargeError, typing_errors
from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.files.user_text import decode, line_of, odd_space_in

Position = tuple[str | int, ...]

_NULL = frozenset({"", "~", "null", "Null", "NULL"})
_BOOLEANS = {
    text: value for value, texts in ((True, "true True TRUE"), (False, "false False FALSE")) for text in texts.split()
}
_INTEGER = re.compile(r"[-+]?(?:0b[01_]+|0o[0-7_]+|0x[0-9a-fA-F_]+|[0-9][0-9_]*)")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_SPECIAL = {".inf": "inf", "+.inf": "inf", "-.inf": "-inf", ".nan": "nan"}
_ANCHOR = re.compile(r"&[\w-]+")
_LOST_STRUCTURE = re.compile(r"(?:-|[a-z_]+:)?[^ -~]")  # a text that would be an item or a key with a plain space
_MERGE_TAG = "tag:yaml.org,2002:merge"
_NO_TAG = "?"
_PLAIN_TAGS = frozenset(
    {_NO_TAG, *(f"tag:yaml.org,2002:{name}" for name in ("null", "bool", "int", "float", "timestamp"))}
)
MAX_SIZE_BYTES = 1024 * 1024  # the managers store half of it
#: Aliases of aliases of aliases make a large document of a small file; so both are bounded before any is unfolded.
MAX_PARTS = 20_000
MAX_CHARACTERS = 4 * 1024 * 1024
_MAX_READS = 500


class _Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]  # libyaml may be missing
    """Makes nodes, and leaves their types to `resolve_scalar`."""

    def resolve(self, _kind: object, value: str | None, implicit: Any) -> str:
        return _MERGE_TAG if value == "<<" and implicit[0] else _NO_TAG


class _RedefiningLoader(_Loader, Composer):
    """Lets a later anchor replace an earlier one of its name, as YAML says. libyaml's quicker composer refuses that."""

    check_node, get_node = Composer.check_node, Composer.get_node

    def __init__(self, text: str) -> None:
        super().__init__(text)  # type: ignore[call-arg]  # of _Loader, whose base mypy does not know
        Composer.__init__(self)

    def compose_node(self, parent: Any, index: Any) -> Any:
        if not self.check_event(yaml.AliasEvent):
            self.anchors.pop(self.peek_event().anchor, None)
        return Composer.compose_node(self, parent, index)


class Reset:
    """A value tagged `!reset`: takes away what an earlier file said."""


class Override:
    """A value tagged `!override`: replaces what an earlier file said, instead of being merged into it."""

    def __init__(self, value: Any) -> None:
        self.value = value


def without_tags(value: Any) -> Any:
    """A copy with the values of `!override`, and without those of `!reset`."""
    if isinstance(value, Override):
        return without_tags(value.value)
    if isinstance(value, dict):
        return {key: without_tags(inner) for key, inner in value.items() if not isinstance(inner, Reset)}
    if isinstance(value, list):
        return [without_tags(inner) for inner in value if not isinstance(inner, Reset)]
    return value


def untagged(value: Any) -> Any:
    """A value without its own tag, None for `!reset`; its parts keep theirs."""
    if isinstance(value, Override):
        return value.value
    return None if isinstance(value, Reset) else value


@dataclass(slots=True)
class Document:
    """One file's data, and the line (from 1) of each of its parts."""

    path: str
    data: Any
    lines: dict[Position, int] = field(default_factory=dict)
    included: dict[Position, "Document"] = field(default_factory=dict)  # objects that come from other files
    lookup: Callable[[str], str | None] | None = None  # of an included project: its variables

    def where(self, position: Position) -> str:
        """`compose.yaml:12`, or the file alone where no line is known."""
        if (other := self.included.get(position[:2])) is not None and position[:3] not in self.lines:
            return other.where(position)
        line = self.line(position)
        return f"{self.path}:{line}" if line else self.path

    def line(self, position: Position) -> int:
        """The line of a part, or of the smallest one around it that has a line; 0 for none."""
        parts = (position[:length] for length in range(len(position), -1, -1))
        return next((self.lines[part] for part in parts if part in self.lines), 0)


def read_file(path: str, files: FileSource = DISK) -> tuple[str, str]:
    """(text, the name to call the file by); `-` is standard input.  ComposeError when it cannot be read."""
    if "\0" in path:
        raise ComposeError(f"{path!r} cannot name a compose file: it has a NUL character.")
    try:
        text = decode(files.read(path, MAX_SIZE_BYTES))
    except FileNotFoundError:
        raise ComposeError(f"The compose file {path} does not exist; give the path of one that does.") from None
    except OSError as error:
        raise ComposeError(f"The compose file {path} cannot be read: {error.strerror}.") from error
    return text, "standard input" if path == "-" else path


def parse(text: str, name: str) -> list[Document]:
    """The documents in `text`, at least one; ComposeError says at which line and column it is not YAML."""
    documents, anchors = [], _ANCHOR.findall(text)
    loader = _Loader if len(set(anchors)) == len(anchors) else _RedefiningLoader
    try:
        _refuse_many_parts(text, name)
        for node in yaml.compose_all(text, Loader=loader):
            _refuse_bomb(node, name)
            document = Document(name, None)
            data = _Builder(document).build(node, ())
            document.data = data.value if isinstance(data, Override) else data
            documents.append(document)
    except yaml.MarkedYAMLError as error:
        raise ComposeError(_syntax_sentence(name, text, error)) from error
    except yaml.reader.ReaderError as error:
        line = line_of(text, text.index(chr(error.character)))
        problem = f"there is a control character (U+{error.character:04X}); delete it"
        raise ComposeError(f"{name}:{line}: not valid YAML: {problem}.") from error
    except yaml.YAMLError as error:
        raise ComposeError(f"{name} is not YAML: {' '.join(str(error).split())}.") from error
    except RecursionError:
        raise ComposeError(f"{name} is nested too deeply to be a compose file.") from None
    return documents or [Document(name, None)]


class OtherFiles:
    """Reads what `include` and `extends` name. Files that name each other unfold as aliases do, so it has bounds."""

    def __init__(self, files: FileSource = DISK) -> None:
        self.files = files
        self._reads = self._parts = self._characters = 0

    def read(self, path: str) -> list[Document]:
        """The file's documents; ComposeError when it has none, or too much was read before."""
        self._reads += 1
        if self._reads > _MAX_READS:
            raise TooLargeError(
                f"{path}: included and extended files are read more than {_MAX_READS} times; use fewer."
            )
        if self._parts > 2 * MAX_PARTS or self._characters > MAX_CHARACTERS:
            raise TooLargeError(f"{path}: included and extended files are too large together; split the project.")
        if self.files.is_complete and "\0" not in path and not self.files.is_file(path):  # a pipe would never end
            raise ComposeError(f"the file {path} does not exist, or is not a regular file.")
        text, name = read_file(path, self.files)
        self._characters += len(text)
        documents = parse(text, name)
        self._parts += sum(len(document.lines) for document in documents)
        return documents


def _syntax_sentence(name: str, text: str, error: yaml.MarkedYAMLError) -> str:
    mark = error.problem_mark or error.context_mark
    if mark is not None and (cause := typing_errors.hidden_cause(text, mark.line + 1)):
        line, reason = cause
        return f"{name}:{line}: not valid YAML: {reason}."
    where = f"{name}:{mark.line + 1}:{mark.column + 1}" if mark is not None else name
    context = f" ({error.context})" if error.context else ""
    problem = error.problem or "cannot be parsed"
    return f"{where}: not valid YAML: {problem}{context}; check the indentation and the quotes there."


def _refuse_many_parts(text: str, name: str) -> None:
    """Count the parts as they are read, when there may be too many: making their nodes would take seconds."""
    if sum(map(text.count, ",:-?[{")) <= MAX_PARTS // 2:  # each of these begins at most two
        return
    for count, _ in enumerate(yaml.parse(text, Loader=_Loader)):
        if count > 2 * MAX_PARTS:  # lists and mappings have a begin and an end
            raise ComposeError(f"{name} has more than {MAX_PARTS} parts: it is not a compose file.")


def _refuse_bomb(root: yaml.Node, name: str) -> None:
    """Refuse a document whose aliases would unfold to more than a compose file ever has."""
    known: dict[int, tuple[int, int]] = {}

    def unfolded(node: yaml.Node) -> tuple[int, int]:
        """(parts, characters) of the node with all aliases in it replaced."""
        if isinstance(node, yaml.ScalarNode):
            return 1, len(node.value)
        if id(node) not in known:
            known[id(node)] = (1, 0)  # for an alias that contains itself, which is refused later with its place
            pairs = isinstance(node, yaml.MappingNode)
            sizes = [unfolded(part) for item in node.value for part in (item if pairs else (item,))]
            known[id(node)] = (1 + sum(size[0] for size in sizes), sum(size[1] for size in sizes))
        return known[id(node)]

    parts, characters = unfolded(root)
    if parts > MAX_PARTS or characters > MAX_CHARACTERS:
        raise ComposeError(f"{name}: with its aliases it unfolds to more than {MAX_PARTS} parts, or to too much text.")


class _Builder:
    """Turns YAML nodes into data."""

    def __init__(self, document: Document) -> None:
        self._document = document
        self._open: set[int] = set()

    def build(self, node: yaml.Node, position: Position) -> Any:
        self._document.lines.setdefault(position, node.start_mark.line + 1)
        if id(node) in self._open:
            raise self._error(node, "an alias contains itself")
        self._open.add(id(node))
        try:
            if node.tag == "!reset":
                return Reset()
            value = self._value(node, position)
            return Override(value) if node.tag == "!override" else value
        finally:
            self._open.discard(id(node))

    def _value(self, node: yaml.Node, position: Position) -> Any:
        if isinstance(node, yaml.MappingNode):
            return self._mapping(node, position)
        if isinstance(node, yaml.SequenceNode):
            return [self.build(item, (*position, number)) for number, item in enumerate(node.value)]
        assert isinstance(node, yaml.ScalarNode)
        if not node.style and (lost := _LOST_STRUCTURE.match(node.value)) and (problem := odd_space_in(lost[0])):
            raise self._error(node, problem)
        return resolve_scalar(node)

    def _mapping(self, node: yaml.MappingNode, position: Position) -> dict[str, Any]:
        data: dict[str, Any] = {}
        merged: dict[str, Any] = {}
        for key_node, value_node in node.value:
            if key_node.tag == _MERGE_TAG:
                self._merge(value_node, position, merged)
                continue
            key = self._key(key_node)
            if key in data:
                raise self._error(key_node, f"the key {key!r} comes twice")
            self._document.lines[(*position, key)] = key_node.start_mark.line + 1
            data[key] = self.build(value_node, (*position, key))
        return {**{key: value for key, value in merged.items() if key not in data}, **data}

    def _merge(self, node: yaml.Node, position: Position, merged: dict[str, Any]) -> None:
        """`<<: *base` or `<<: [*a, *b]`; the first of several wins."""
        value = self._value(node, (*position, "<<"))
        for source in value if isinstance(value, list) else [value]:
            if not isinstance(source, dict):
                raise self._error(node, "'<<' takes a mapping, or a list of mappings")
            for key, inner in source.items():
                merged.setdefault(key, inner)

    def _key(self, node: yaml.Node) -> str:
        if not isinstance(node, yaml.ScalarNode):
            raise self._error(node, "a key must be a string")
        if len(node.value) > typing_errors.MAX_KEY_CHARACTERS:
            raise self._error(node, typing_errors.LONG_KEY)
        if not node.style and (problem := odd_space_in(node.value[:1] + node.value[-1:])):
            raise self._error(node, problem)
        value = resolve_scalar(node)
        if not isinstance(value, str):
            raise self._error(node, f"the key {node.value} must be a string: write it in quotes")
        return value

    def _error(self, node: yaml.Node, problem: str) -> ComposeError:
        mark = node.start_mark
        return ComposeError(f"{self._document.path}:{mark.line + 1}:{mark.column + 1}: {problem}.")


class Octal(int):
    """A number that the file has in octal, as modes of files are."""


def resolve_scalar(node: yaml.ScalarNode) -> str | int | float | bool | None:
    """The value of a scalar, by go-yaml v3's rules."""
    text = str(node.value)
    if node.style or node.tag not in _PLAIN_TAGS:  # such as `!!str 5`
        return text
    return resolve_plain(text)


def resolve_plain(text: str) -> str | int | float | bool | None:
    """The value of a plain (unquoted) scalar."""
    if text in _NULL:
        return None
    if text in _BOOLEANS:
        return _BOOLEANS[text]
    if _INTEGER.fullmatch(text):
        return _integer(text)
    if text.lower() in _SPECIAL:
        return float(_SPECIAL[text.lower()])
    return float(text) if _FLOAT.fullmatch(text) else text


def _integer(text: str) -> int | str:
    digits = text.replace("_", "")
    if re.fullmatch(r"[-+]?0[0-9]+", digits):  # 0755 is octal; 0999 is not a number
        sign = -1 if digits.startswith("-") else 1
        return Octal(sign * int(digits.lstrip("+-"), 8)) if re.fullmatch(r"[-+]?[0-7]+", digits) else text
    try:
        return Octal(digits, 0) if digits.lstrip("+-").startswith("0o") else int(digits, 0)
    except ValueError:  # more digits than Python reads, or an underscore where none may be
        return text
