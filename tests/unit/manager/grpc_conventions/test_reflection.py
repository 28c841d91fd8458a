"""Both versions of reflection describe the API, and list what a user can call."""

import grpc
import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse

pytestmark = pytest.mark.parametrize("version", ["v1", "v1alpha"])


def ask(channel: grpc.Channel, version: str, request: ServerReflectionRequest) -> ServerReflectionResponse:
    call = channel.stream_stream(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")
    (answer,) = call(iter([request.SerializeToString()]), timeout=30)
    return ServerReflectionResponse.FromString(answer)


def test_a_user_sees_no_service_of_nodes_in_the_list(channel: grpc.Channel, version: str) -> None:
    answer = ask(channel, version, ServerReflectionRequest(list_services=""))
    names = {service.name for service in answer.list_services_response.service}
    assert {"swarm.v1.Control", "swarm.v1.Ca", f"grpc.reflection.{version}.ServerReflection"} <= names
    assert "swarm.v1.Dispatcher" not in names


@pytest.mark.parametrize("symbol", ["swarm.v1.Control", "swarm.v1.Dispatcher", "swarm.v1.ErrorDetail"])
def test_every_name_is_described(channel: grpc.Channel, version: str, symbol: str) -> None:
    request = ServerReflectionRequest(file_containing_symbol=symbol)
    answer = ask(channel, version, request)
    file = FileDescriptorProto.FromString(answer.file_descriptor_response.file_descriptor_proto[0])
    assert symbol in [f"{file.package}.{declared.name}" for declared in (*file.service, *file.message_type)]
    assert answer.original_request == request


def test_reflection_describes_itself_with_its_own_types(channel: grpc.Channel, version: str) -> None:
    service = f"grpc.reflection.{version}.ServerReflection"
    answer = ask(channel, version, ServerReflectionRequest(file_containing_symbol=service))
    (file,) = answer.file_descriptor_response.file_descriptor_proto
    pool = DescriptorPool()
    pool.AddSerializedFile(file)
    assert pool.FindServiceByName(service).methods[0].input_type.full_name == f"{service}Request"
