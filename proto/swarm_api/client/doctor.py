"""The client's part of `swarm-cli doctor`."""

from collections.abc import Generator, Iterable

from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.doctor_pb2 import CheckList, CheckNodesRequest
from swarm_api.doctor_pb2_grpc import DoctorStub


def check_nodes(connection: ManagerConnection, nodes: Iterable[str] = ()) -> Generator[CheckList]:
    """The checks of these nodes, or of all, one node at a time. Raises ClientError."""
    return answers_of(DoctorStub(connection.channel(connection.current())).CheckNodes(CheckNodesRequest(nodes=nodes)))
