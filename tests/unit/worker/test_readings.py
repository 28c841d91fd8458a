"""What a node measures of itself and its tasks, and how long it remembers that."""

from pathlib import Path

from swarm_api.defaults import USAGE_POINTS
from swarm_api.node_readings_pb2 import FollowReadingsRequest
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_api.usage_points import GAP, Point
from swarm_worker.core.events import Container, Phase
from swarm_worker.core.record import TaskRecord
from swarm_worker.core.usage_history import MAX_SERIES, UsageHistory
from swarm_worker.node.meters import MachineMeter
from swarm_worker.node.readings import NodeReadings

from tests.unit.worker.test_usage import machine, write

PROC = {
    "stat": "cpu 100 0 0 900 0 0 0 0 0 0\ncpu0 0\ncpu1 0\nintr 5\n",
    "meminfo": "MemTotal: 1000 kB\nMemFree: 100 kB\nMemAvailable: 600 kB\n",
    "uptime": "100.0 0\n",
    "1/stat": "1 (a) b) S" + " 0" * 30,
}


def running(task_id: str) -> TaskRecord:
    container = Container("c-t1", task_id, Phase.RUNNING, pid=1)
    return TaskRecord(Task(id=task_id, service_id="web"), TASK_STATE_RUNNING, container=container)


def cpu_of(history: UsageHistory, *ids: str) -> list[int]:
    return list(history.sum_of(ids, 1).between(1, history.last_step).millicpus)


def test_the_load_is_that_since_the_reading_before(tmp_path: Path) -> None:
    write(tmp_path, PROC)
    meter = MachineMeter(tmp_path)
    assert meter.read("/no/such/folder").disk_bytes == 0
    write(tmp_path, {"stat": "cpu 150 0 25 920 5 0 0 0 0 0\ncpu0 0\ncpu1 0\n"})
    load = meter.read(str(tmp_path))
    assert (load.used_millicpus, load.cpus, load.used_memory_bytes) == (1500, 2, 400 * 1024)
    assert 0 < load.used_disk_bytes <= load.disk_bytes


async def test_a_service_keeps_the_share_of_tasks_that_have_ended(tmp_path: Path) -> None:
    machine(tmp_path, 2)
    write(tmp_path / "proc", PROC)
    records = [running("t1"), running("t2")]
    readings = NodeReadings("n1", lambda: records, str, tmp_path / "proc")
    early = readings.FollowReadings(FollowReadingsRequest(ids=["web"]))
    step = (await anext(early)).last_step
    await readings.measure(step + 1)
    assert (await anext(early)).points.millicpus == [50], "each has used 2.5 s in the 100 s of its life"
    records.pop()
    await readings.measure(step + 2)
    assert (await anext(early)).points.memory_bytes == [4000]
    for series_id, expected in (("web", [8000, 4000]), ("t2", [4000, GAP]), ("n1", [400 * 1024] * 2)):
        late = await anext(readings.FollowReadings(FollowReadingsRequest(ids=[series_id])))
        assert late.points.memory_bytes == [GAP] * (USAGE_POINTS - 2) + expected


def test_steps_without_a_reading_are_gaps() -> None:
    history = UsageHistory(0)
    history.record(1, {"web": Point(1), "db": Point(10)})
    history.record(1, {"web": Point(99)})
    history.record(4, {"web": Point(0)})
    assert cpu_of(history, "web", "db", "unknown") == [11, GAP, GAP, 0]


def test_points_are_forgotten_after_an_hour() -> None:
    history = UsageHistory(0)
    history.record(1, {"web": Point(1), "job": Point(1)})
    for step in range(2, USAGE_POINTS + 2):
        history.record(step, {"web": Point(1)})
    assert cpu_of(history, "web", "job") == [GAP] + [1] * USAGE_POINTS


def test_of_too_many_tasks_those_that_ended_first_are_forgotten() -> None:
    history = UsageHistory(0)
    history.record(1, {"web": Point(1), "ended": Point(10)})
    history.record(2, {"web": Point(1)} | {str(number): Point() for number in range(MAX_SERIES - 1)})
    assert cpu_of(history, "web", "ended") == [1, 1]
