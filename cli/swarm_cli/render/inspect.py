"""Objects as an indented list of the fields that are set."""

from collections.abc import Iterator, Sequence
from typing import Any

from google.protobuf.message import Message
from swarm_api.text._quoting import on_one_line
from swarm_api.text.plain_data import to_data

from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo, echo_titled


def show_objects(messages: Sequence[Message], form: str) -> None:
    """Print objects as text, or as a list in JSON or YAML (`form`), also if there is only one."""
    if form != "table":
        print_document(list(messages), form)
        return
    for number, message in enumerate(messages):
        if number:
            echo()
        for title, text in lines(to_data(message, with_empty=False)):
            echo_titled(title, text)


def lines(data: Any, indent: str = "") -> Iterator[tuple[str, str]]:
    """Lines `name: value`, each as its indented title and the rest, with nested values indented."""
    for key, value in data.items():
        title = f"{indent}{on_one_line(key)}:"
        if isinstance(value, dict):
            yield title, "" if value else " {}"
            yield from lines(value, indent + "  ")
        elif isinstance(value, list):
            yield title, ""
            yield from _items(value, indent + "  ")
        else:
            yield title, f" {_scalar(value, indent)}"


def _items(values: list[Any], indent: str) -> Iterator[tuple[str, str]]:
    for value in values:
        if isinstance(value, dict):
            (title, text), *others = list(lines(value, indent + "  ")) or [("", "{}")]
            yield f"{indent}- {title.lstrip()}", text
            yield from others
        else:
            yield f"{indent}- ", _scalar(value, indent)


def _scalar(value: Any, indent: str) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value).replace("\n", f"\n{indent}  ")
