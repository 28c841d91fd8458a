"""What containers use, as control groups of both versions count it, and as Prometheus gets it."""

import shutil
from pathlib import Path

import pytest
from prometheus_client.core import Metric
from swarm_api.files.machine_files import ROOT_VARIABLE
from swarm_api.types_pb2 import TaskState
from swarm_worker.node.machine_metrics import MachineCollector
from swarm_worker.node.metrics import ContainerCollector
from swarm_worker.tasks.usage import ContainerGoneError, Traffic, UsageReader

from tests.unit.worker.story import make_task
from tests.unit.worker.test_agent import at_work
from tests.unit.worker.waiting import until

NET_DEV = """\
Inter-|   Receive                                        |  Transmit
 face |bytes packets errs drop fifo frame compressed multicast|bytes packets errs drop fifo colls carrier compressed
    lo:  999       9    0    0    0     0          0         0   999       9    0    0    0     0       0          0
  eth0: 1200      10    1    2    0     0          0         0  3400      20    3    4    0     0       0          0
"""
V1_FILES = {
    "cpuacct/docker/c-t1/cpuacct.usage": "2500000000\n",
    "cpu/docker/c-t1/cpu.stat": "nr_periods 5\nnr_throttled 1\nthrottled_time 500000000\n",
    "memory/docker/c-t1/memory.usage_in_bytes": "5000\n",
    "memory/docker/c-t1/memory.limit_in_bytes": "9223372036854771712\n",
    "memory/docker/c-t1/memory.stat": "cache 1\ntotal_cache 1500\ntotal_rss 3000\ntotal_inactive_file 1000\n",
    "blkio/docker/c-t1/blkio.throttle.io_service_bytes_recursive": "259:999 Read 70\n259:999 Write 80\nTotal 150\n",
    "pids/docker/c-t1/pids.current": "3\n",
}
V2_FILES = {
    "docker/c-t1/cpu.stat": "usage_usec 2500000\nuser_usec 1\nthrottled_usec 500000\n",
    "docker/c-t1/memory.current": "5000\n",
    "docker/c-t1/memory.max": "max\n",
    "docker/c-t1/memory.stat": "anon 3000\nfile 1500\ninactive_file 1000\n",
    "docker/c-t1/io.stat": "259:999 rbytes=70 wbytes=80 rios=1 wios=1 dbytes=0 dios=0\n",
    "docker/c-t1/pids.current": "3\n",
}


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def machine(folder: Path, version: int) -> UsageReader:
    """A machine whose process 1 is that of the container c-t1."""
    groups = folder / "cgroup"
    controllers = ("cpuacct", "cpu", "memory", "blkio", "pids")
    if version == 1:
        mounts = [
            f"3{i} 32 0:3{i} / {groups}/{name} rw - cgroup cgroup rw,{name}" for i, name in enumerate(controllers)
        ]
        mounts.append(f"42 32 0:42 / {groups}/unified rw - cgroup2 cgroup2 rw")
        inside = "\n".join(f"{i + 1}:{name}:/docker/c-t1" for i, name in enumerate(controllers)) + "\n0::/\n"
    else:
        mounts, inside = [f"42 32 0:42 / {groups} rw - cgroup2 cgroup2 rw"], "0::/docker/c-t1/init.scope\n"
    mounts.append("50 32 0:50 / /mnt rw - tmpfs  rw")  # without a source
    write(groups, V1_FILES if version == 1 else V2_FILES)
    processes = {"self/ns/net": "", "1/ns/net": "", "1/net/dev": NET_DEV, "1/cgroup": inside}
    write(folder / "proc", processes | {"self/mountinfo": "\n".join(mounts)})
    return UsageReader(folder / "proc")


@pytest.mark.parametrize("version", [1, 2])
def test_both_versions_of_control_groups_say_the_same(tmp_path: Path, version: int) -> None:
    found = machine(tmp_path, version).read("c-t1", 1)
    assert (found.cpu_s, found.throttled_s, found.processes) == (2.5, 0.5, 3)
    assert (found.memory_bytes, found.memory_limit_bytes) == (4000, 0)
    assert (found.memory_anonymous_bytes, found.memory_cache_bytes) == (3000, 1500)
    assert found.disks == {"259:999": (70, 80)}
    assert found.interfaces == {"eth0": Traffic(1200, 1, 2, 3400, 3, 4)}


def test_a_container_that_ended_is_no_container_without_any_use(tmp_path: Path) -> None:
    with pytest.raises(ContainerGoneError):
        machine(tmp_path, 2).read("c-t1", 77)


def test_a_container_in_the_nodes_own_network_has_no_traffic_of_its_own(tmp_path: Path) -> None:
    reader = machine(tmp_path, 2)
    (tmp_path / "proc/1/ns/net").unlink()
    (tmp_path / "proc/1/ns/net").hardlink_to(tmp_path / "proc/self/ns/net")
    assert reader.read("c-t1", 1).interfaces == {}


def test_the_machine_itself(tmp_path: Path) -> None:
    collector = MachineCollector(lambda: (str(tmp_path), str(tmp_path / "missing")))
    families = {family.name: family for family in collector.collect()}
    idle = [sample for sample in families["node_cpu_seconds"].samples if sample.labels["mode"] == "idle"]
    assert len(idle) == len({sample.labels["cpu"] for sample in idle}) > 0
    available, total = (families[f"node_memory_Mem{which}_bytes"].samples[0].value for which in ("Available", "Total"))
    assert 0 < available < total
    (size,), (free,) = (families[f"node_filesystem_{which}_bytes"].samples for which in ("size", "avail"))
    assert 0 <= free.value < size.value
    assert tmp_path.is_relative_to(size.labels["mountpoint"])


def test_a_node_that_runs_from_the_image_measures_the_machines_disks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(ROOT_VARIABLE, "/dev")  # as a machine's root, it has another disk at /shm
    families = {family.name: family for family in MachineCollector(lambda: ("/", "/shm")).collect()}
    sizes = {sample.labels["mountpoint"]: sample.value for sample in families["node_filesystem_size_bytes"].samples}
    assert sizes == {"/": shutil.disk_usage("/dev").total, "/shm": shutil.disk_usage("/dev/shm").total}


async def test_prometheus_gets_cadvisors_names_and_labels(tmp_path: Path) -> None:
    async with at_work(tmp_path / "node") as worker:
        worker.assign(make_task())
        await until(lambda: worker.state() == TaskState.TASK_STATE_RUNNING)
        families = ContainerCollector(worker.agent, machine(tmp_path, 1)).collect()
        found = {sample.name: sample for family in families if isinstance(family, Metric) for sample in family.samples}
    assert found["container_cpu_usage_seconds_total"].value == 2.5
    assert found["container_memory_working_set_bytes"].value == 4000
    assert found["container_fs_writes_bytes_total"].labels["device"] == "259:999"
    received = found["container_network_receive_bytes_total"]
    assert (received.value, received.labels) == (
        1200,
        {
            "id": "/docker/c-t1",
            "name": "web.1.t1",
            "image": "busybox:local",
            "interface": "eth0",
            "container_label_swarm_service_name": "web",
            "container_label_swarm_task_name": "web.1",
            "container_label_swarm_task_id": "t1",
            "container_label_com_docker_stack_namespace": "",
        },
    )
