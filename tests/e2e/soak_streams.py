"""The long form of test_into_containers.py, for `scripts/soak streams`: all faults, and loads that take minutes."""

import time
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.swarm import Swarm
from tests.stream_faults import faults, streams
from tests.stream_faults.command import DEADLINE_S, Command

pytestmark = pytest.mark.timeout(600)

IMAGE = "busybox:local"
MAX_GROWTH_BYTES = 60 * 10**6


@pytest.fixture(scope="module")
def prepared(swarm: Swarm) -> Swarm:
    streams.prepare(swarm)
    return swarm


def create(swarm: Swarm, name: str, script: str, *flags: str) -> None:
    on_n5 = ("--constraint", "node.hostname == n5", "--init")
    swarm.cli("service", "create", "--name", name, *on_n5, *flags, IMAGE, "sh", "-c", script)


def memory_bytes(swarm: Swarm) -> tuple[int, int]:
    """Of the manager and of the worker that the streams pass."""
    return swarm.hosts[0].memory_bytes()["swarm-manager"], swarm.hosts[4].memory_bytes()["swarm-worker"]


def check_memory(swarm: Swarm, before: tuple[int, int]) -> None:
    growth = [now - then for now, then in zip(memory_bytes(swarm), before, strict=True)]
    print(f"manager and worker grew by {[one // 10**6 for one in growth]} MB")
    assert max(growth) < MAX_GROWTH_BYTES


@pytest.mark.parametrize("fault", faults.ALL)
def test_fault(prepared: Swarm, testbed: Testbed, fault: faults.Fault) -> None:
    with streams.under_way(prepared) as opened:
        began = time.monotonic()
        fault(opened, testbed)
        print(f"{fault.__name__}: settled after {time.monotonic() - began:.1f} s")


def test_a_task_that_writes_50_mb_a_second(swarm: Swarm) -> None:
    flood = f"yes {'x' * 3999} | head -c 50000000 > /lines; while :; do cat /lines & sleep 1; wait; done"
    before = memory_bytes(swarm)
    create(swarm, "flood", flood, "--log-driver", "local", "--log-opt", "compress=false")
    follow = ("swarm-cli", "service", "logs", "-f", "--tail", "0", "flood")
    with Command(swarm.hosts[0], *follow) as fast, Command(swarm.hosts[0], *follow) as slow:
        fast.hurry()
        fast.wait_for_output()
        time.sleep(20)  # the load itself
        print(f"followed {fast.received_bytes / 20e6:.0f} MB/s; {fast.errors}")
        check_memory(swarm, before)
        assert swarm.hosts[0].memory_bytes()["swarm-cli"] < 300 * 10**6
        slow.goes_on()
        fast.goes_on()
        assert swarm.cli("exec", "flood", "echo", "here").stdout == "here\n"
        assert not swarm.cli("events", "--since", "20s", "--until", "0s", "--filter", "event=down").stdout
        swarm.cli("service", "rm", "flood")
        assert {fast.wait(), slow.wait()} <= {0, 4}


@pytest.mark.usefixtures("prepared")
def test_clients_that_stall_for_a_minute(swarm: Swarm) -> None:
    create(swarm, "stalled", "truncate -s 1G /large; seq 300000; sleep 3600", "--replicas", "3")
    swarm.wait(lambda: "300000" in swarm.cli("task", "logs", "-n", "1", "stalled.1").stdout, "all lines", DEADLINE_S)
    before = memory_bytes(swarm)

    def stalled(script: str) -> Command:
        way = (f"SWARM_CONTEXT={streams.SERVICE}", f"SWARM_MANAGERS={swarm.hosts[0].address}")
        return Command(swarm.hosts[3], "env", *way, "bash", "-o", "pipefail", "-c", script)

    with (
        stalled("swarm-cli exec stalled.1 head -c 200000000 /large | (sleep 60; wc -c)") as command,
        stalled("swarm-cli task logs stalled.1 | (sleep 60; wc -l)") as logs,
        stalled("swarm-cli cp stalled.2:/large - | (sleep 60; wc -c)") as copy_out,
        stalled("(tar c /bin/bash | head -c 600000; sleep 60) | swarm-cli cp - stalled.3:/") as copy_in,
    ):
        time.sleep(50)  # the fault itself
        check_memory(swarm, before)
        for task in ("stalled.2", "stalled.3"):  # the copies no longer lock them
            swarm.cli("exec", task, "true", timeout_s=8)
        assert (command.wait(), command.first_output) == (0, b"200000000\n")
        assert (logs.wait(), logs.first_output) == (0, b"300000\n")
        copy_out.fails("The copy stood still")
        copy_in.fails("The copy stood still")


def test_a_file_of_2_gb_comes_back_as_it_went(swarm: Swarm, tmp_path: Path) -> None:
    create(swarm, "large", "sleep 3600")
    file = tmp_path / "large"
    with file.open("wb") as sparse:
        for megabyte in range(2050):
            sparse.seek(megabyte * 2**20)
            sparse.write(b"%d" % megabyte)
    before = memory_bytes(swarm)
    swarm.cli("cp", file, "large:/", timeout_s=280)
    swarm.hosts[0].run(["sh", "-c", f"swarm-cli cp large:/large - | tar xO | cmp - {file}"], timeout_s=280)
    check_memory(swarm, before)
    swarm.cli("service", "rm", "large")


def test_both_ends_of_an_idle_shell_notice_that_its_manager_is_gone(prepared: Swarm, testbed: Testbed) -> None:
    manager, user, node = prepared.hosts[2:]
    way = ("--context", streams.SERVICE, "--manager", manager.address)
    with Command(user, "swarm-cli", *way, "exec", "streams.1", "sh", "-c", "head -n 1; exec sleep 777") as command:
        command.type(b"a part of its input\n")
        command.wait_for_output()
        time.sleep(35)  # by default, gRPC stops its pings on an idle connection
        testbed.switch.set_port(manager.name, up=False)
        began = time.monotonic()
        try:
            command.fails("The connection to the manager broke")
            print(f"the user knew after {time.monotonic() - began:.0f} s")
            assert time.monotonic() - began < 20  # 15 s are documented
            prepared.wait(
                lambda: not node.run(["pgrep", "-fx", "sleep 777"], check=False).stdout, "its end", DEADLINE_S
            )
        finally:
            testbed.switch.set_port(manager.name, up=True)


def test_a_task_on_a_lost_node_is_refused(prepared: Swarm) -> None:
    task = prepared.cli("task", "inspect", "streams.1", "--format", "{{.ID}}").stdout.strip()
    prepared.hosts[4].power_off()
    prepared.wait_ready(4)
    done = prepared.cli("exec", task, "true", check=False)
    assert done.returncode == 1
    assert "down" in done.stderr, done.stderr
