"""How often a node looks at the sockets of a task without a health check. Each look costs milliseconds."""

import pytest
from swarm_api.defaults import LISTEN_TIMEOUT_S
from swarm_api.objects_pb2 import Sockets
from swarm_worker.node.listener_watch import pause_s

LISTENING = Sockets(decide=True, ports=[80])


def test_a_task_that_listens_is_looked_at_less_than_once_a_second_after_ten_seconds():
    assert min(pause_s(LISTENING, steady_s) for steady_s in range(11, 1000)) > 1


@pytest.mark.parametrize("sockets", [Sockets(decide=True), Sockets(decide=True, ports=[80], closed_ports=[80])])
def test_a_first_port_is_seen_at_once(sockets):
    assert pause_s(sockets, 30) < 0.5


def test_a_further_port_is_seen_within_seconds_while_an_update_may_wait_for_it():
    assert max(pause_s(LISTENING, steady_s) for steady_s in range(int(LISTEN_TIMEOUT_S))) < 3
