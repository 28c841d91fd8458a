"""The description of grpc.reflection.v1, which gRPC's Python package lacks.

It is v1alpha under another name: the messages and their field numbers are the same.
"""

from google.protobuf import descriptor_pool
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from grpc_reflection.v1alpha import reflection_pb2

_PACKAGE = "grpc.reflection.v1"


def _renamed(alpha: FileDescriptor) -> FileDescriptorProto:
    file = FileDescriptorProto.FromString(alpha.serialized_pb)
    file.name = "grpc/reflection/v1/reflection.proto"
    file.package = _PACKAGE
    file.ClearField("options")  # they are about v1alpha
    for message in file.message_type:
        for field in message.field:
            if field.type_name:
                field.type_name = field.type_name.replace(alpha.package, _PACKAGE)
    for method in file.service[0].method:
        method.input_type = method.input_type.replace(alpha.package, _PACKAGE)
        method.output_type = method.output_type.replace(alpha.package, _PACKAGE)
    return file


DESCRIPTOR: FileDescriptor = descriptor_pool.Default().AddSerializedFile(
    _renamed(reflection_pb2.DESCRIPTOR).SerializeToString()
)
