"""The facts of the .proto files: numbers and types for compiled programs, names for source code and JSON."""

import pkgutil
from collections.abc import Iterable, Iterator
from importlib import import_module

import swarm_api
from google.protobuf.descriptor_pb2 import DescriptorProto, EnumDescriptorProto, FileDescriptorProto

from tests.released.surface.facts import Fact


def facts() -> Iterator[Fact]:
    for module in pkgutil.iter_modules(swarm_api.__path__, "swarm_api."):
        if module.name.endswith("_pb2"):
            file = FileDescriptorProto.FromString(import_module(module.name).DESCRIPTOR.serialized_pb)
            yield from _rpcs(file)
            yield from _types(file.name, "", file.message_type, file.enum_type)


def _rpcs(file: FileDescriptorProto) -> Iterator[Fact]:
    for service in file.service:
        for method in service.method:
            takes = "takes-stream" if method.client_streaming else "takes"
            returns = "returns-stream" if method.server_streaming else "returns"
            traits = {f"{takes}:{_short(method.input_type)}", f"{returns}:{_short(method.output_type)}"}
            yield f"rpc /{file.package}.{service.name}/{method.name}", traits


def _types(
    file: str, scope: str, messages: Iterable[DescriptorProto], enums: Iterable[EnumDescriptorProto]
) -> Iterator[Fact]:
    for enum in enums:
        yield f"enum {scope}{enum.name}", {f"{value.name}={value.number}" for value in enum.value}
    for message in messages:
        yield f"message {scope}{message.name}", {file}
        for field in message.field:
            traits = {f"name:{field.name}", _short(field.type_name) or field.Type.Name(field.type)}
            traits.add("repeated" if field.label == field.LABEL_REPEATED else "single")
            if field.HasField("oneof_index"):
                traits.add(f"oneof:{message.oneof_decl[field.oneof_index].name}")
            yield f"field {scope}{message.name}.{field.number}", traits
        yield from _types(file, f"{scope}{message.name}.", message.nested_type, message.enum_type)


def _short(type_name: str) -> str:
    return type_name.removeprefix(".swarm.v1.")
