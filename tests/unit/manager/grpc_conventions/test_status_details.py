"""An error's detail also arrives as a google.rpc.Status, and never at the cost of what released clients read."""

import grpc
import pytest
from google.protobuf.any_pb2 import Any
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet
from swarm_api.control_pb2 import RemoveNodeRequest, WatchRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.types_pb2 import ErrorDetail, Remedy
from swarm_manager.control.compose_text import ComposeFileError
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.rpc.status import StatusError, status_of

from tests.unit.served_cluster import ServedCluster

OWN, STANDARD = "swarm-error-bin", "grpc-status-details-bin"


def removal_refused(channel: grpc.Channel, node: str = "n1") -> grpc.RpcError:
    with pytest.raises(grpc.RpcError) as refused:
        ControlStub(channel).RemoveNode(RemoveNodeRequest(id=node), timeout=30)
    return refused.value


def fail_next(cluster: ServedCluster, error: ManagerError) -> StatusError:
    status = status_of(error)
    assert status is not None
    cluster.fails_next.append(status)
    return status


def keys(error: grpc.RpcError) -> list[str]:
    return [key for key, _ in error.trailing_metadata() if key in (OWN, STANDARD)]


def standard_detail(error: grpc.RpcError) -> ErrorDetail:
    """Read the google.rpc.Status, and check it against the call as gRPC's libraries do."""
    fields = UnknownFieldSet(Empty.FromString(dict(error.trailing_metadata())[STANDARD]))
    by_number = {field.field_number: field.data for field in fields}
    assert by_number[1] == error.code().value[0]
    assert by_number[2].decode() == error.details()
    packed = Any.FromString(by_number[3])
    assert packed.type_url == "type.googleapis.com/swarm.v1.ErrorDetail"
    return ErrorDetail.FromString(packed.value)


def test_both_keys_have_the_same_detail(channel: grpc.Channel) -> None:
    error = removal_refused(channel)
    assert standard_detail(error).remedy.rpc == "UpdateNode"
    assert standard_detail(error) == ErrorDetail.FromString(dict(error.trailing_metadata())[OWN])


def test_a_stream_ends_with_it_too(cluster: ServedCluster, channel: grpc.Channel) -> None:
    fail_next(cluster, RefusedError("größe is off", Remedy(action="Turn it on.", cli="use --on")))
    with pytest.raises(grpc.RpcError) as refused:
        next(ControlStub(channel).Watch(WatchRequest(), timeout=30))
    assert standard_detail(refused.value).cause == "Größe is off."


def test_an_error_without_a_detail_has_neither(channel: grpc.Channel) -> None:
    assert keys(removal_refused(channel, "other")) == []


@pytest.mark.parametrize("of_leader", [[OWN], [OWN, STANDARD]], ids=["leader of 0.4", "leader of today"])
def test_a_follower_sends_each_key_once(cluster: ServedCluster, channel: grpc.Channel, of_leader: list[str]) -> None:
    direct = removal_refused(channel)
    trailing = [(key, value) for key, value in direct.trailing_metadata() if key in of_leader]
    cluster.fails_next.append(StatusError(direct.code(), direct.details(), trailing))
    forwarded = removal_refused(channel)
    assert keys(forwarded) == [OWN, STANDARD]
    assert standard_detail(forwarded) == standard_detail(direct)


@pytest.mark.parametrize("letter", ["X", "Ä"])
def test_a_long_error_loses_the_copy_first_and_its_text_never(
    cluster: ServedCluster, channel: grpc.Channel, letter: str
) -> None:
    seen = []
    for length in range(50, 4000 if letter.isascii() else 1100, 25):
        status = fail_next(cluster, RefusedError(letter * length, Remedy(action="Wait.", cli="wait")))
        error = removal_refused(channel)
        assert error.details() == str(status)
        if keys(error) not in seen:
            seen.append(keys(error))
    assert seen == [[OWN, STANDARD], [OWN], []]


@pytest.mark.parametrize(("count", "sent"), [(10, [OWN, STANDARD]), (500, [OWN])])
def test_the_problems_of_a_file_arrive_however_many(
    cluster: ServedCluster, channel: grpc.Channel, count: int, sent: list[str]
) -> None:
    problems = [f"compose.yaml:{line}: services.web.ports: 'none' is not a port." for line in range(1, count + 1)]
    fail_next(cluster, ComposeFileError(problems))
    assert keys(removal_refused(channel)) == sent
