"""What a node reports of a task's ports, and how often."""

from dataclasses import replace
from itertools import groupby

import pytest
from swarm_api.objects_pb2 import Sockets, Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_worker.core.events import Container, Health, Phase, TasksAssigned
from swarm_worker.core.listeners import Listener
from swarm_worker.core.machine import Machine
from swarm_worker.core.port_history import PortHistory
from swarm_worker.core.record import TaskRecord

PLAIN = Container("c1", "t1", Phase.RUNNING)


def reports(looks, pause_s=0.01):
    history, found = PortHistory(), []
    for number, ports in enumerate(looks):
        history.note([Listener("::", port) for port in ports], (), number * pause_s)
        found.append(history.sockets(decide=True))
    return [sockets for sockets, _ in groupby(found)]


@pytest.mark.parametrize(("pause_s", "closed"), [(20, [[], [80], []]), (40, [[]])])
def test_only_a_young_port_counts_as_closed(pause_s, closed):
    assert [sockets.closed_ports for sockets in reports([[80], [], [80], []], pause_s)] == closed


def test_a_flapping_port_ends_as_open():
    sent = reports([[80], []] * 500)
    assert len(sent) < 10
    assert not sent[-1].closed_ports


def test_ever_new_random_ports_leave_room_for_a_fixed_one():
    sent = reports([port] for port in (*range(40000, 41000), 80))
    assert len(sent) < 20
    assert 80 in sent[-1].ports


@pytest.mark.parametrize(
    ("facts", "decide"), [({}, True), ({"health": Health.HEALTHY}, False), ({"runtime": "runsc"}, False)]
)
def test_a_running_task_says_whether_its_sockets_decide_before_any_look(facts, decide):
    status = TaskRecord(Task(), TASK_STATE_RUNNING, container=replace(PLAIN, **facts)).status()
    assert status.container.HasField("sockets")
    assert status.container.sockets.decide == decide


@pytest.mark.parametrize("task", [Task(of_job=True), Task(spec={"one_off": True}), Task(spec={"standalone": {}})])
def test_tasks_without_successors_report_no_sockets(task):
    assert not TaskRecord(task, TASK_STATE_RUNNING, container=PLAIN).status().container.HasField("sockets")


def test_a_new_daemon_knows_that_sockets_decide_and_repeats_no_saved_ports():
    status = TaskRecord(Task(), TASK_STATE_RUNNING, sockets=Sockets(ports=[80], decide=True)).status()
    machine = Machine()
    machine.handle(TasksAssigned({"t1": Task(id="t1", desired_state=TASK_STATE_RUNNING, status=status)}, 1, False))
    assert machine.records["t1"].status().container.sockets == Sockets(decide=True)


def test_a_queue_closes_a_port_only_until_its_program_has_begun_to_accept():
    history, closed = PortHistory(), []
    for second, waiting in enumerate([1, 2, 2, 1, 5, 9]):
        history.note_queues({80: waiting}, second)
        history.note([Listener("::", 80)], (), second)
        closed.append(list(history.sockets(decide=True).closed_ports))

    assert closed == [[], [80], [80], [], [], []]
