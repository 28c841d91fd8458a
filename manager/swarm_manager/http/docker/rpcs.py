"""The RPCs of the door as typed constants, for `Call.ask` and `Call.stream`."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, cast

import grpc
from swarm_api.builds_pb2_grpc import BuildsStub
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.images_pb2_grpc import ImagesStub
from swarm_api.registries_pb2_grpc import RegistriesStub
from swarm_api.standalone_pb2_grpc import StandaloneContainersStub
from swarm_api.volumes_pb2_grpc import VolumesStub


@dataclass(frozen=True, slots=True)
class Rpc:
    """What each method of the stubs below is at run time."""

    path: str
    parse_answer: Callable[[bytes], Any]


class _DescribingChannel:
    def unary_unary(self, path: str, response_deserializer: Callable[[bytes], Any], **_: object) -> Rpc:
        return Rpc(path, response_deserializer)

    unary_stream = stream_unary = stream_stream = unary_unary


#: A generated stub on this channel calls nothing. It describes its RPCs, and lends them its types.
DOOR = cast("grpc.Channel", _DescribingChannel())

BUILDS = BuildsStub(DOOR)
CONTAINERS = ContainersStub(DOOR)
CONTROL = ControlStub(DOOR)
IMAGES = ImagesStub(DOOR)
REGISTRIES = RegistriesStub(DOOR)
STANDALONE = StandaloneContainersStub(DOOR)
VOLUMES = VolumesStub(DOOR)
