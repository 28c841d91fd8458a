"""What a task without a health check has to listen on."""

import pytest
from swarm_api.objects_pb2 import Proof, Sockets
from swarm_manager.core.orchestrate.readiness.awaited_ports import awaited_ports


def judge(before, now, *, reached=(), named=(), named_now=None, **sockets):
    proof = Proof(before=Sockets(ports=before, reached_ports=reached), named_before=named)
    awaited = awaited_ports(proof, set(named if named_now is None else named_now), Sockets(ports=now, **sockets))
    if not awaited.ports:
        return "proven"
    return f"{'needs' if awaited.is_indispensable else 'waits for'} {sorted(awaited.ports)}"


@pytest.mark.parametrize("use", [{"named": [80]}, {"reached": [80]}, {"named": [80], "reached": [80]}])
def test_a_port_in_use_is_needed_whatever_else_opens_first(use):
    assert judge([80, 4369], [], **use) == "needs [80]"
    assert judge([80, 4369], [4369, 41000], **use) == "needs [80]"
    assert judge([80, 4369], [9000], loopback_ports=[80], **use) == "needs [80]"
    assert judge([80, 4369], [80], closed_ports=[80], **use) == "needs [80]"
    assert judge([80, 4369], [80], **use) == "proven"


def test_a_port_on_which_nothing_listened_holds_nothing_up():
    assert judge([80], [80], named=[80, 443]) == "proven"
    assert judge([], [], named=[80]) == "proven"
    assert judge([80], [80], named=[80], named_now=[80, 443]) == "proven"


def test_a_random_port_holds_nothing_up():
    assert judge([41000], []) == "proven"
    assert judge([80, 41000], [80, 42000], reached=[80, 41000]) == "proven"


def test_a_high_port_in_use_counts():
    assert judge([50051], [], reached=[50051]) == "needs [50051]"
    assert judge([50051], [41000], named=[50051]) == "needs [50051]"
    assert judge([42000, 50051], [41000], reached=[50051]) == "needs [50051]"


def test_a_named_port_moves_or_goes_with_the_file():
    use = {"named": [80], "reached": [80]}
    assert judge([80], [8080], named_now=[8080], **use) == "proven"
    assert judge([80], [80], named_now=[8080], **use) == "needs [8080]"
    assert judge([80], [8080], **use) == "needs [80]"
    assert judge([80], [], named_now=[], **use) == "proven"


def test_a_port_that_no_file_names_moves_after_a_while_or_with_its_clients():
    assert judge([80], [8080], reached=[80]) == "waits for [80]"
    assert judge([80], [8080], reached=[80], reached_ports=[8080]) == "proven"


def test_a_side_port_goes_after_a_while():
    assert judge([80, 9229], [80], named=[80, 9229], reached=[80]) == "waits for [9229]"
    assert judge([80, 9100], [80], named=[80], reached=[80, 9100]) == "waits for [9100]"
    assert judge([80, 9100], [80]) == "waits for [9100]"


def test_a_task_with_no_port_left_has_failed():
    assert judge([9100], []) == "needs [9100]"
