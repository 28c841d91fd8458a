"""What the client concludes when a busy manager is too slow for its probe or its budget."""

import contextlib
import select
import socket
import threading
from collections.abc import Callable, Iterator

import grpc
import pytest
from swarm_api.addresses import split_address
from swarm_api.client.access import Endpoint
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NOTHING_DONE, NoManagerError
from swarm_api.control_pb2 import CreateSecretRequest, ListRequest
from swarm_api.ids import new_id
from swarm_api.security.trust_digest import TRUSTED_CA
from swarm_manager.rpc.status import StatusError

from tests.unit.api.conftest import Start

pytestmark = [pytest.mark.long, pytest.mark.rest]

Endpoints = Callable[..., tuple[Endpoint, ...]]


@contextlib.contextmanager
def first_connection_only(address: str) -> Iterator[str]:
    """Yield an address whose first connection leads to `address`; later ones get no answer."""

    def relay() -> None:
        with (
            contextlib.suppress(OSError),
            listener.accept()[0] as near,
            socket.create_connection(split_address(address)) as far,
        ):
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
                (far if ready is near else near).sendall(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"


def test_what_a_manager_said_counts_more_than_a_probe_that_timed_out(start: Start, endpoints: Endpoints) -> None:
    manager = start()
    manager.cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "A quorum is 2.", (NOTHING_DONE,))]
    with first_connection_only(manager.address) as address, pytest.raises(NoManagerError, match="says: A quorum is 2"):
        ManagerConnection(endpoints(address)).call(lambda stub: stub.ListNodes, ListRequest())


def test_a_manager_that_accepts_connections_is_not_called_unreachable(endpoints: Endpoints) -> None:
    with socket.create_server(("127.0.0.1", 0)) as slow:
        connection = ManagerConnection(endpoints(f"127.0.0.1:{slow.getsockname()[1]}"), budget_s=0.3)
        with pytest.raises(NoManagerError, match=r"^No manager answers in time: .*overloaded.*quorum"):
            connection.call(lambda stub: stub.ListNodes, ListRequest())


LATE = StatusError(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
UNCOMMITTED = StatusError(grpc.StatusCode.UNAVAILABLE, "It is not committed yet.", ((TRUSTED_CA, "digest"),))
NO_QUORUM = StatusError(grpc.StatusCode.UNAVAILABLE, "A quorum is 2.", (NOTHING_DONE,))
MORE_THAN_THE_BUDGET = 8  # failures: the pauses between them alone take over two seconds


def create_secret(connection: ManagerConnection) -> None:
    request = CreateSecretRequest(spec={"annotations": {"name": "key"}, "data": b"x"}, request_id=new_id())
    connection.call(lambda stub: stub.CreateSecret, request, budget_s=2, overtime_s=60)


@pytest.mark.parametrize("slowness", [LATE, UNCOMMITTED], ids=["late", "uncommitted"])
def test_a_manager_that_lives_and_is_slow_gets_overtime(start: Start, endpoints: Endpoints, slowness) -> None:
    manager = start()
    connection = ManagerConnection(endpoints(manager.address), budget_s=60)
    connection.cluster_version()
    manager.cluster.fails_next = [slowness] * MORE_THAN_THE_BUDGET
    create_secret(connection)
    assert len(manager.cluster.snapshot.secrets) == 1


def test_a_manager_that_is_slow_in_the_first_call_gets_overtime(start, endpoints, monkeypatch):
    monkeypatch.setattr("swarm_api.client.channel._PROBE_TIMEOUT_S", 30)  # for a busy machine
    manager = start()
    manager.cluster.fails_next = [LATE] * MORE_THAN_THE_BUDGET
    connection = ManagerConnection(endpoints(manager.address))
    assert connection.call(lambda stub: stub.ListNodes, ListRequest(), budget_s=2, overtime_s=60).nodes


def test_a_frozen_manager_gets_no_overtime(endpoints):
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        connection = ManagerConnection(endpoints(f"127.0.0.1:{frozen.getsockname()[1]}"))
        with pytest.raises(NoManagerError, match=r"^No manager answers in time"):
            connection.call(lambda stub: stub.ListNodes, ListRequest(), budget_s=0.5, overtime_s=3600)


def test_the_overtime_ends_when_a_manager_says_that_there_is_no_quorum(start: Start, endpoints: Endpoints) -> None:
    manager = start()
    connection = ManagerConnection(endpoints(manager.address), budget_s=60)
    connection.cluster_version()
    manager.cluster.fails_next = [*[LATE] * MORE_THAN_THE_BUDGET, NO_QUORUM]
    with pytest.raises(NoManagerError, match="A quorum is 2"):
        create_secret(connection)


def test_attempts_grow_until_one_is_long_enough(start: Start, endpoints: Endpoints) -> None:
    connection = ManagerConnection(endpoints(start().address, start().address), budget_s=60)
    assert connection.call(lambda stub: stub.ListNodes, ListRequest(), attempt_s=0.000_001).nodes
