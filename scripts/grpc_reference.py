#!/usr/bin/env python3
"""Print the reference of the users' RPCs as Markdown, from the comments in the .proto files, and name all others.

MkDocs loads this file as a hook and puts the same text into the gRPC page, so there is no copy to keep up to date.
"""

import html
import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

if __name__ == "__main__" and {"-h", "--help"} & set(sys.argv):  # a new clone lacks the packages below
    print(__doc__)
    sys.exit()

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    FieldDescriptorProto,
    FileDescriptorSet,
    MethodDescriptorProto,
)
from grpc_tools import protoc
from swarm_api import auth_pb2

ROOT = Path(__file__).resolve().parents[1] / "proto"
_MARKER = "<!-- generated reference -->"
_PACKAGE = ".swarm.v1."
_CHILDREN = ("service", "method", "message_type", "nested_type", "enum_type", "field", "value")
_INTERNAL = """### Services of nodes

The `.proto` files also describe what nodes and managers say to each other. A user's certificate cannot call these
services, and reflection does not list them for a user: {services}.

These RPCs of the users' services are also closed to a user's certificate. They are for nodes, or for logging in.

| service | RPCs |
|---|---|
{rows}"""


def _parse() -> FileDescriptorSet:
    """Compile the files again, because the generated modules have no comments."""
    includes = [f"-I{ROOT}", f"-I{Path(protoc.__file__).parent / '_proto'}"]
    files = sorted(map(str, ROOT.glob("swarm_api/*.proto")))
    with tempfile.NamedTemporaryFile() as out:
        if protoc.main(["protoc", *includes, "--include_source_info", f"-o{out.name}", *files]):
            raise SystemExit("grpc_reference: protoc failed; its message is above.")
        return FileDescriptorSet.FromString(out.read())


def _declarations(parent: Any, name: str, path: tuple[int, ...] = ()) -> Iterator[tuple[str, tuple[int, ...], Any]]:
    """Yield everything declared below a descriptor, with its full name and its path in the source info."""
    for field, children in parent.ListFields():
        if field.name in _CHILDREN:
            for index, child in enumerate(children):
                place = f"{name}.{child.name}", (*path, field.number, index)
                yield *place, child
                yield from _declarations(child, *place)


def _markdown(comment: str) -> str:
    """Put a comment on one line, and escape what is not in backticks."""
    parts = " ".join(comment.split()).split("`")
    parts[::2] = (re.sub(r"([|*\[\]])", r"\\\1", html.escape(part, quote=False)) for part in parts[::2])
    return "`".join(parts)


def _admits_users(method: MethodDescriptorProto) -> bool:
    return "user" in method.options.Extensions[auth_pb2.roles].split(",")


class Reference:
    """The RPCs that users may call, and the types that those reach."""

    def __init__(self) -> None:
        self._declared: dict[str, Any] = {}
        self._comments: dict[str, str] = {}
        self._services: list[str] = []
        self._reached = {f"{_PACKAGE}ErrorDetail"}  # travels in metadata
        for file in _parse().file:
            locations = {tuple(location.path): location for location in file.source_code_info.location}
            self._services += [f".{file.package}.{service.name}" for service in file.service]
            for name, path, declared in _declarations(file, f".{file.package}"):
                self._declared[name] = declared
                if location := locations.get(path):
                    self._comments[name] = _markdown(f"{location.leading_comments} {location.trailing_comments}")

    def text(self) -> str:
        """Return a section for each service of users, one for each type, and a last one with the other RPCs."""
        services = [self._service(name) for name in self._services]
        types: dict[str, str] = {}
        while missing := self._reached - types.keys():
            types |= {name: self._type(name) for name in missing}
        return "".join(
            [*services, "### Messages and enums\n\n", *(types[name] for name in sorted(types)), self._internal()]
        )

    def _internal(self) -> str:
        """Name the RPCs that admit no user, without their types."""
        whole, partly = [], []
        for name in self._services:
            methods = self._declared[name].method
            closed = [f"`{method.name}`" for method in methods if not _admits_users(method)]
            if len(closed) == len(methods):
                whole.append(f"`{name.removeprefix(_PACKAGE)}`")
            elif closed:
                partly.append(f"| `{name.removeprefix(_PACKAGE)}` | {', '.join(closed)} |\n")
        return _INTERNAL.format(services=", ".join(sorted(whole)), rows="".join(partly))

    def _service(self, name: str) -> str:
        rows = {
            method.name: [
                "stream of " * method.client_streaming + self._link(method.input_type),
                "stream of " * method.server_streaming + self._link(method.output_type),
                method.options.Extensions[auth_pb2.permission] or "admin",
            ]
            for method in self._declared[name].method
            if _admits_users(method)
        }
        return (
            f"### {name[1:]}\n\n{self._table(name, ['RPC', 'request', 'response', 'permission'], rows)}" if rows else ""
        )

    def _type(self, name: str) -> str:
        declared = self._declared[name]
        if isinstance(declared, DescriptorProto):
            rows = {field.name: [self._field_type(declared, field)] for field in declared.field}
            table = self._table(name, ["field", "type"], rows)
        else:
            table = self._table(
                name, ["value", "number"], {value.name: [str(value.number)] for value in declared.value}
            )
        return f"#### {name.removeprefix(_PACKAGE)}\n\n{table}"

    def _table(self, name: str, titles: list[str], rows: dict[str, list[str]]) -> str:
        lines = [[*titles, "meaning"], ["---"] * (len(titles) + 1)]
        lines += [[f"`{member}`", *cells, self._comments[f"{name}.{member}"]] for member, cells in rows.items()]
        table = "\n".join(f"| {' | '.join(line)} |" for line in lines) if rows else "No fields."
        return f"{self._comments[name]}\n\n{table}\n\n".lstrip()

    def _field_type(self, message: DescriptorProto, field: FieldDescriptorProto) -> str:
        entry = self._declared.get(field.type_name)
        if isinstance(entry, DescriptorProto) and entry.options.map_entry:
            return "map of " + " to ".join(self._field_type(entry, part) for part in entry.field)
        scalar = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
        kind = self._link(field.type_name) if field.type_name else scalar
        if field.proto3_optional:
            return f"optional {kind}"
        if field.HasField("oneof_index"):
            return f"{kind} (one of `{message.oneof_decl[field.oneof_index].name}`)"
        return f"list of {kind}" if field.label == field.LABEL_REPEATED else kind

    def _link(self, name: str) -> str:
        if name not in self._declared:
            return name[1:]
        self._reached.add(name)
        title = name.removeprefix(_PACKAGE)
        return f"[{title}](#{title.lower().replace('.', '')})"


def on_page_markdown(markdown: str, **_: object) -> str:
    """Put the reference in the place of its marker."""
    return markdown.replace(_MARKER, Reference().text()) if _MARKER in markdown else markdown


if __name__ == "__main__":
    print(Reference().text(), end="")
