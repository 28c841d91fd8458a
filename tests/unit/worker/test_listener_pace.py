"""How often a node looks at the sockets of a task without a health check. Each look costs milliseconds."""

import os
import socket
from itertools import pairwise

import pytest
from swarm_api.defaults import LISTEN_TIMEOUT_S
from swarm_api.objects_pb2 import Sockets
from swarm_worker.node.listener_watch import SocketActivity, pause_s
from swarm_worker.procfs import socket_counts

LISTENING = Sockets(decide=True, ports=[80])


def test_a_task_that_listens_is_looked_at_less_than_once_a_second_after_ten_seconds():
    assert min(pause_s(LISTENING, steady_s) for steady_s in range(11, 1000)) > 1


@pytest.mark.parametrize("sockets", [Sockets(decide=True), Sockets(decide=True, ports=[80], closed_ports=[80])])
def test_a_first_port_is_seen_at_once(sockets):
    assert pause_s(sockets, 30) < 0.5


def test_a_further_port_is_seen_within_seconds_while_an_update_may_wait_for_it():
    assert max(pause_s(LISTENING, steady_s) for steady_s in range(int(LISTEN_TIMEOUT_S))) < 3


def test_few_looks_are_made_while_the_counts_of_sockets_stay_the_same():
    activity = SocketActivity()
    moments = [tenth / 10 for tenth in range(1, 3000) if activity.calls_for_look((b"1",), tenth / 10)]
    assert len([moment for moment in moments if 10 < moment < 70]) <= 5
    assert max(later - earlier for earlier, later in pairwise(moments)) < 31


@pytest.mark.parametrize("counts", [(b"2",), ()], ids=["changed", "unreadable"])
def test_other_counts_bring_a_look_at_once(counts):
    activity = SocketActivity()
    for second in range(1, 100):
        activity.calls_for_look((b"1",), second)
    assert activity.calls_for_look(counts, 99.1)


def test_the_counts_show_a_connection_that_has_closed():
    with socket.create_server(("127.0.0.1", 0)) as server:
        *_, begun, accepted = map(int, socket_counts(os.getpid()))
        socket.create_connection(server.getsockname()).close()
        server.accept()[0].close()
        listening, *_, now_begun, now_accepted = map(int, socket_counts(os.getpid()))
    assert listening >= 1
    assert now_begun > begun
    assert now_accepted > accepted
