"""ProbeOutcome a manager that answers, and saying why none does."""

import itertools
import socket
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import grpc
import pytest
from swarm_api.client import errors
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.channel import WAIT_BUDGET_S, ManagerConnection
from swarm_api.control_pb2 import CreateNetworkRequest, GetRequest, ListRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.ids import new_id
from swarm_api.security.identity import utc_now
from swarm_manager.rpc.status import StatusError

from tests.ports import free_port
from tests.unit.api.conftest import Authority, Start
from tests.unit.client_clock import ClientClock
from tests.unit.served_cluster import ServedCluster, Server

pytestmark = [pytest.mark.long, pytest.mark.rest]

Endpoints = Callable[..., tuple[Endpoint, ...]]


def list_nodes(connection: ManagerConnection) -> int:
    return len(connection.call(lambda stub: stub.ListNodes, ListRequest()).nodes)


def test_a_manager_that_refuses_is_passed_over_and_the_one_that_answered_is_kept(
    start: Start, endpoints: Endpoints
) -> None:
    manager = start()
    connection = ManagerConnection(endpoints(f"127.0.0.1:{free_port()}", manager.address))
    list_nodes(connection)
    assert connection.endpoint.address == manager.address
    list_nodes(connection)
    assert len(manager.cluster.requests) == 2
    connection.close()


def test_when_its_manager_dies_the_next_one_is_asked(start: Start, endpoints: Endpoints) -> None:
    first, second = start(), start()
    connection = ManagerConnection(endpoints(first.address, second.address))
    list_nodes(connection)
    first.server.stop()
    list_nodes(connection)
    assert connection.endpoint.address == second.address
    connection.close()


def test_a_manager_that_accepts_and_says_nothing_does_not_eat_the_whole_budget(
    start: Start, endpoints: Endpoints
) -> None:
    manager = start()
    with socket.create_server(("127.0.0.1", 0)) as frozen:  # as a stopped process: the kernel still accepts
        connection = ManagerConnection(endpoints(f"127.0.0.1:{frozen.getsockname()[1]}", manager.address))
        list_nodes(connection)
        assert connection.endpoint.address == manager.address
        connection.close()


def test_a_manager_without_leader_is_asked_again_until_it_has_one(start: Start, endpoints: Endpoints) -> None:
    manager = start()
    manager.cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "no leader is known")] * 3
    connection = ManagerConnection(endpoints(manager.address))
    list_nodes(connection)
    assert len(manager.cluster.requests) == 4
    connection.close()


def test_a_write_whose_answer_was_lost_is_answered_again_and_not_done_again(start: Start, endpoints: Endpoints) -> None:
    manager = start()
    connection = ManagerConnection(endpoints(manager.address))
    connection.cluster_version()
    manager.cluster.requests.clear()
    manager.cluster.loses_next = [LOST]
    request = CreateNetworkRequest(request_id=new_id())
    request.spec.annotations.name = "net"
    made = connection.call(lambda stub: stub.CreateNetwork, request).network
    assert len(manager.cluster.requests) == 2
    assert list(manager.cluster.snapshot.networks) == [made.id]
    connection.close()


def test_no_quorum_ends_within_the_budget_and_says_what_the_manager_said(
    start: Start, endpoints: Endpoints, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = start()
    manager.cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "2 of 3 managers are missing.")] * 1000
    connection = ManagerConnection(endpoints(manager.address), budget_s=2)
    clock = ClientClock()
    monkeypatch.setattr("swarm_api.client.channel.time", clock)
    with pytest.raises(errors.NoManagerError, match="says: 2 of 3 managers are missing; check with 'swarm-cli info'"):
        list_nodes(connection)
    assert 1 < round(clock.slept_s, 3) <= 2
    connection.close()


def test_what_only_root_may_do_waits_for_this_nodes_own_manager(
    start: Start, endpoints: Endpoints, local: tuple[ServedCluster, Endpoint]
) -> None:
    """The other managers see only the node's certificate, and refuse."""
    other, (cluster, socket_of_node) = start(), local
    denied = StatusError(grpc.StatusCode.PERMISSION_DENIED, "this call comes from a manager")
    cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "it restarts")]
    other.cluster.fails_next = [denied]
    connection = ManagerConnection((socket_of_node, *endpoints(other.address)))
    list_nodes(connection)
    assert connection.endpoint == socket_of_node
    connection.close()
    cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "a quorum is 2")] * 1000
    other.cluster.fails_next = [denied]
    connection = ManagerConnection((socket_of_node, *endpoints(other.address)), budget_s=2)
    with pytest.raises(errors.NoManagerError, match="says: a quorum is 2"):
        list_nodes(connection)
    connection.close()
    other.cluster.fails_next = [denied]
    absent = Endpoint(f"{socket_of_node.address}.absent")
    connection = ManagerConnection((absent, *endpoints(other.address)), budget_s=2)
    with pytest.raises(errors.NoManagerError, match="own manager does not answer"):
        list_nodes(connection)
    connection.close()


def test_root_reads_stale_from_its_own_manager_also_after_a_failure_there(
    start: Start, endpoints: Endpoints, local: tuple[ServedCluster, Endpoint]
) -> None:
    """Without a quorum, the others show it nothing."""
    other, (_, socket_of_node) = start(), local
    connection = ManagerConnection((socket_of_node, *endpoints(other.address)), stale=True)
    connection.failed(0)
    list_nodes(connection)
    assert connection.endpoint == socket_of_node
    connection.close()


def test_only_the_first_call_has_the_first_budget(endpoints: Endpoints) -> None:
    connection = ManagerConnection(endpoints(f"127.0.0.1:{free_port()}"), budget_s=0.2)
    connection.first_budget_s = 0.1
    with pytest.raises(errors.NoManagerError):
        list_nodes(connection)
    assert connection.first_budget_s == 0.2


def test_no_one_listens(endpoints: Endpoints) -> None:
    address = f"127.0.0.1:{free_port()}"
    connection = ManagerConnection(endpoints(address), budget_s=0.3)
    with pytest.raises(errors.NoManagerError, match=f"No manager can be reached: {address} refuses the connection"):
        list_nodes(connection)


def test_a_wait_outlasts_a_restart_of_all_managers(
    start: Start, endpoints: Endpoints, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_api.client.channel._REFUSED_TIMEOUT_S", 0.0)
    manager = start()
    connection = ManagerConnection(endpoints(manager.address))
    list_nodes(connection)
    manager.server.stop()
    attempts = itertools.count()
    restarted: list[Server] = []

    def list_when_back(stub: ControlStub) -> Any:
        if next(attempts) == 3:
            restarted.append(Server(manager.cluster, manager.address, authority.server_credentials()))
        return stub.ListNodes

    assert connection.call(list_when_back, ListRequest(), WAIT_BUDGET_S).nodes
    connection.close()
    restarted[0].stop()


def test_a_manager_of_another_cluster_ends_the_call_at_once(start: Start, endpoints: Endpoints) -> None:
    manager = start(of=Authority("cluster2"))
    connection = ManagerConnection(endpoints(manager.address), budget_s=60)
    with pytest.raises(errors.NotAManagerError, match="has no certificate of this cluster"):
        list_nodes(connection)


def test_a_clock_that_is_behind_is_not_taken_for_another_cluster(start: Start) -> None:
    ahead = Authority(created=utc_now() + timedelta(hours=2))
    connection = ManagerConnection((Endpoint(start(of=ahead).address, ahead.credentials()),), budget_s=60)
    with pytest.raises(errors.ClientError, match="not valid yet; check this machine's clock"):
        list_nodes(connection)


def test_when_the_ca_was_replaced_and_a_manager_is_down_both_are_said(start: Start, endpoints: Endpoints) -> None:
    manager = start(of=Authority("cluster2"))
    connection = ManagerConnection(endpoints(manager.address, f"127.0.0.1:{free_port()}"), budget_s=2)
    with pytest.raises(errors.NoManagerError, match=r"refuses the connection.*CA was replaced.*token create"):
        list_nodes(connection)


def test_a_refused_certificate_ends_the_call_at_once(authority: Authority, start: Start) -> None:
    manager = start()
    foreign = Authority("cluster2").credentials()
    mixed = Credentials(authority.credentials().ca_pem, foreign.certificate_pem, foreign.key_pem)
    connection = ManagerConnection((Endpoint(manager.address, mixed),), budget_s=60)
    with pytest.raises(errors.CertificateRefusedError, match="refuses our certificate"):
        list_nodes(connection)


@pytest.mark.parametrize(
    ("code", "kind"),
    [
        (grpc.StatusCode.INVALID_ARGUMENT, errors.InvalidRequestError),
        (grpc.StatusCode.NOT_FOUND, errors.NotFoundError),
        (grpc.StatusCode.ALREADY_EXISTS, errors.AlreadyExistsError),
        (grpc.StatusCode.FAILED_PRECONDITION, errors.PreconditionError),
        (grpc.StatusCode.ABORTED, errors.ConflictError),
        (grpc.StatusCode.PERMISSION_DENIED, errors.DeniedError),
        (grpc.StatusCode.RESOURCE_EXHAUSTED, errors.FullError),
        (grpc.StatusCode.OUT_OF_RANGE, errors.OutdatedError),
        (grpc.StatusCode.UNIMPLEMENTED, errors.RequestError),
    ],
)
def test_a_refusal_is_not_retried_and_keeps_its_sentence(
    code: grpc.StatusCode, kind: type[Exception], local: tuple[ServedCluster, Endpoint]
) -> None:
    cluster, endpoint = local
    cluster.fails_next = [StatusError(code, "This is why.")]
    connection = ManagerConnection((endpoint,))
    with pytest.raises(kind, match=r"This is why\."):
        connection.call(lambda stub: stub.GetService, GetRequest(id="web"))
    assert len(cluster.requests) == 1
    connection.close()


LOST = StatusError(grpc.StatusCode.UNAVAILABLE, "The leadership was lost.")
NOT_DONE = StatusError(grpc.StatusCode.UNAVAILABLE, "No manager leads.", (errors.NOTHING_DONE,))
FULL = StatusError(grpc.StatusCode.RESOURCE_EXHAUSTED, "No space left: make room.")
TAKEN = StatusError(grpc.StatusCode.ALREADY_EXISTS, "The name is taken.")


@pytest.mark.parametrize(
    ("answers", "kind", "text"),
    [
        ((LOST, FULL), errors.OutcomeUnknownError, "No space left: make room; the outcome of this request is unknown"),
        ((LOST, NOT_DONE), errors.OutcomeUnknownError, "No manager leads.*outcome of this request is unknown.*is safe"),
        ((LOST, TAKEN), errors.AlreadyExistsError, "The name is taken"),
        ((NOT_DONE, FULL), errors.FullError, "No space left"),
        ((NOT_DONE,), errors.NoManagerError, "No manager leads"),
    ],
    ids=["then full", "then none leads", "then taken", "not done, then full", "not done"],
)
def test_a_write_that_may_have_been_done_is_not_said_to_be_refused(
    answers: tuple[StatusError, ...],
    kind: type[Exception],
    text: str,
    start: Start,
    endpoints: Endpoints,
) -> None:
    manager = start()
    connection = ManagerConnection(endpoints(manager.address), budget_s=2)
    connection.cluster_version()
    manager.cluster.fails_next = [*answers, *[answers[-1]] * 1000]
    with pytest.raises(errors.ClientError, match=text) as ended:
        connection.call(lambda stub: stub.CreateNetwork, CreateNetworkRequest(request_id=new_id()))
    assert type(ended.value) is kind
    connection.close()


def test_a_write_that_reached_no_one_is_not_said_to_be_done_perhaps(endpoints: Endpoints) -> None:
    connection = ManagerConnection(endpoints(f"127.0.0.1:{free_port()}"), budget_s=0.3)
    with pytest.raises(errors.NoManagerError) as ended:
        connection.call(lambda stub: stub.CreateNetwork, CreateNetworkRequest(request_id=new_id()))
    assert type(ended.value) is errors.NoManagerError


def test_of_a_read_nothing_is_in_doubt(start: Start, endpoints: Endpoints) -> None:
    manager = start()
    manager.cluster.fails_next = [LOST] * 1000
    connection = ManagerConnection(endpoints(manager.address), budget_s=0.3)
    with pytest.raises(errors.NoManagerError) as ended:
        list_nodes(connection)
    assert type(ended.value) is errors.NoManagerError
    connection.close()


def test_without_any_address_nothing_is_tried() -> None:
    with pytest.raises(errors.NoManagerError, match="--manager"):
        ManagerConnection(())


def test_a_stream_may_give_up_its_channel_while_the_connection_closes(
    endpoints: Endpoints, monkeypatch: pytest.MonkeyPatch
) -> None:
    connection = ManagerConnection(endpoints(f"127.0.0.1:{free_port()}"))
    channel = connection.channel(0)

    def close_and_break_a_stream() -> None:
        monkeypatch.delattr(channel, "close")
        channel.close()
        connection.failed(0)  # as the thread that reads the stream does

    monkeypatch.setattr(channel, "close", close_and_break_a_stream)
    connection.close()
    assert connection.channel(0) is not channel
    connection.close()


BUSY = StatusError(grpc.StatusCode.UNAVAILABLE, "The manager is busy.", (errors.NOTHING_DONE, errors.ASK_AGAIN))
FULL_FOR_NOW = StatusError(FULL.code, str(FULL), (errors.ASK_AGAIN,))


@pytest.mark.parametrize(
    ("refusal", "kind"), [(BUSY, errors.NoManagerError), (FULL_FOR_NOW, errors.FullError)], ids=["busy", "full"]
)
def test_a_refusal_that_will_pass_is_outlasted_beyond_the_budget_but_not_for_ever(
    refusal: StatusError, kind: type[Exception], start: Start, endpoints: Endpoints, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm_api.client.channel.time", clock := ClientClock())
    manager = start()
    connection = ManagerConnection(endpoints(manager.address))
    connection.overtime_s = 30
    manager.cluster.fails_next = [refusal] * (8 if refusal is BUSY else 16)
    list_nodes(connection)
    assert clock.slept_s > 4
    manager.cluster.fails_next = [refusal] * 1000
    with pytest.raises(errors.ClientError, match=str(refusal).rstrip(".")) as ended:
        list_nodes(connection)
    assert type(ended.value) is kind
    connection.close()
