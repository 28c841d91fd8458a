"""Logs that are read while machines, managers, workers and engines fail: nothing is lost or repeated, and all ends."""

import json
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import wait_until
from testbed.swarm import Swarm
from tests.e2e.terminal import on_terminal
from tests.stream_faults.command import Command

pytestmark = pytest.mark.soak

IMAGE = "busybox:local"
COUNT = "i=0; while :; do i=$((i+1)); echo $i; sleep 0.05; done"
AT_ONCE_S = 20  # a call that does not follow ends within 8 s; the machine may be busy


class Follower:
    """A person who follows logs, on a machine with a context."""

    def __init__(self, host: Host, folder: Path, *words: str) -> None:
        self._out, self._err = folder / "out", folder / "err"
        command = ["swarm-cli", "--context", "all", *words, "--follow", "--format", "json"]
        with self._out.open("wb") as out, self._err.open("wb") as err:
            self.process = subprocess.Popen(host.exec_argv(command), stdout=out, stderr=err, env=host.environment())

    def numbers(self) -> dict[str, list[int]]:
        """What each task has counted."""
        found: dict[str, list[int]] = defaultdict(list)
        for text in self._out.read_text().splitlines(keepends=True):
            if text.endswith("\n"):
                line = json.loads(text)
                found[line["task"]].append(int(line["text"]))
        return found

    def errors(self) -> str:
        return self._err.read_text()

    def wait_for_more(self, tasks: int) -> None:
        """Wait until this many tasks have printed new lines."""
        before = self.numbers()

        def more() -> bool:
            assert self.process.poll() is None, self.errors()
            return sum(len(found) > len(before.get(task, ())) for task, found in self.numbers().items()) >= tasks

        wait_until(more, f"new lines of {tasks} tasks", 60, period_s=0.2)


@pytest.fixture(scope="module")
def counting(swarm: Swarm) -> Swarm:
    """A service that counts, one task on each of five nodes."""
    swarm.cli("context", "create", "all", host=swarm.hosts[0])
    create = ("service", "create", "--name", "count", "--mode", "global", "--stop-grace-period", "1s")
    swarm.cli(*create, "--on-disconnect", "keep", "--init", IMAGE, "sh", "-c", COUNT)
    return swarm


@pytest.fixture
def follower(counting: Swarm, tmp_path: Path) -> Iterator[Follower]:
    found = Follower(counting.hosts[0], tmp_path, "service", "logs", "count")
    yield found
    found.process.kill()
    found.process.wait()


def test_followed_lines_outlive_every_fault(counting: Swarm, testbed: Testbed, follower: Follower) -> None:
    follower.wait_for_more(5)
    for host in counting.managers:  # the leader, and the manager that the follower is connected to, are among them
        host.kill("swarm-manager")
        follower.wait_for_more(5)
        counting.wait_ready()
    host = counting.hosts[3]
    host.kill("swarm-worker")
    counting.start_daemon(host)
    follower.wait_for_more(5)
    host.engine.crash()
    host.engine.start()
    follower.wait_for_more(5)
    testbed.switch.set_port(host.name, up=False)
    follower.wait_for_more(4)
    wait_until(lambda: host.name in follower.errors(), "a warning about the node", 60)
    testbed.switch.set_port(host.name, up=True)
    follower.wait_for_more(5)
    (container, *_) = counting.hosts[1].engine.containers(label="swarm.service.name=count")
    counting.hosts[1].run(["docker", "rm", "-f", str(container["Id"])])
    wait_until(lambda: len(follower.numbers()) == 6, "lines of the task that replaces it", 60)
    counting.cli("service", "rm", "count")
    assert follower.process.wait(60) in (0, 4)  # a container may go before its last lines were read
    found = follower.numbers()
    for numbers in found.values():
        assert numbers[0] == 1
        assert [(one, next_) for one, next_ in pairwise(numbers) if next_ != one + 1] == []


def test_a_node_that_does_not_answer_is_named_and_the_others_lines_come(swarm: Swarm) -> None:
    create = ("service", "create", "--name", "hello", "--mode", "global", "--on-disconnect", "keep", "--init")
    swarm.cli(*create, IMAGE, "sh", "-c", "echo hello; sleep 3600")
    swarm.wait(lambda: swarm.cli("service", "logs", "hello").stdout.count("hello\n") == 5, "a line of each task", 60)
    frozen = swarm.hosts[4]
    frozen.cgroup.freeze()
    try:
        done = swarm.cli("service", "logs", "hello", check=False, timeout_s=AT_ONCE_S)
        swarm.wait_ready(4)  # else it might be declared down after it was last seen ready
    finally:
        frozen.cgroup.thaw()
    assert (done.returncode, done.stdout.count("hello\n")) == (4, 4), done.stderr
    assert frozen.name in done.stderr
    swarm.wait_ready()
    assert swarm.cli("service", "logs", "hello", timeout_s=AT_ONCE_S).stdout.count("hello\n") == 5


def test_a_log_driver_that_keeps_nothing_is_named(swarm: Swarm) -> None:
    swarm.cli("service", "create", "--name", "silent", "--log-driver", "none", "--init", IMAGE, "sleep", "3600")
    done = swarm.cli("service", "logs", "silent", check=False)
    assert done.returncode == 4
    assert "log driver, none" in done.stderr and "--log-driver local" in done.stderr


def test_a_job_s_log_ends_with_the_job_and_stays(swarm: Swarm) -> None:
    create = ("service", "create", "--detach", "--name", "job", "--mode", "replicated-job", "--replicas", "2")
    swarm.cli(*create, IMAGE, "sh", "-c", "echo begin; sleep 1; printf end")
    for words in (("--follow",), ()):
        done = swarm.cli("service", "logs", "job", "--no-prefix", *words, timeout_s=60)
        assert sorted(done.stdout.split()) == ["begin", "begin", "end", "end"]


def test_binary_and_long_lines_come_whole_and_do_not_control_a_terminal(swarm: Swarm) -> None:
    script = r"printf '\033]0;title\007\000\377 end\n'; head -c 1000000 /dev/zero | tr '\0' x"
    create = ("service", "create", "--name", "odd", "--mode", "replicated-job", "--log-driver", "local")
    swarm.cli(*create, IMAGE, "sh", "-c", script)
    host, logs = swarm.hosts[0], ("service", "logs", "--no-prefix", "odd")
    piped = subprocess.check_output(host.exec_argv(["swarm-cli", *logs]), env=host.environment())
    first, *others = piped.splitlines()
    assert (first, [len(line) for line in others]) == (b"\x1b]0;title\x07\x00\xff end", [10**6])
    for flags in ((), ("--raw",)):
        with on_terminal(host, "swarm-cli", *logs, *flags) as terminal:
            assert (b"\x1b]0;" in terminal.expect(" end")) == bool(flags)


def test_a_worker_s_log_is_read_from_the_journal(swarm: Swarm) -> None:
    host = swarm.hosts[4]
    settings = "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n"  # nothing of it reaches the machine
    host.run(["tee", "/etc/systemd/journald.conf"], stdin=settings)
    host.run(["tee", "/etc/machine-id"], stdin=f"{'5' * 32}\n")
    host.spawn(["/lib/systemd/systemd-journald"], host.folder / "journald.log")
    swarm.wait(lambda: host.run(["systemd-cat", "echo", "of another program"]).returncode == 0, "the journal", 60)
    as_worker = ("systemd-cat", "--identifier=swarm-worker")
    host.run([*as_worker, "echo", "of an earlier worker"])
    host.kill("swarm-worker")
    swarm.wait(lambda: all(process.name != "swarm-worker" for process in host.processes()), "the daemon's end", 60)
    # systemd tells a unit which stream is the journal's; systemd-cat does so only in later versions.
    start = "JOURNAL_STREAM=$(stat -Lc %d:%i /proc/self/fd/2) exec swarm-worker"
    host.spawn([*as_worker, "sh", "-c", start], host.folder / "daemon.log")
    swarm.wait(lambda: '"event"' in swarm.cli("node", "logs", host.name).stdout, "the worker's lines", 60)
    lines = swarm.cli("node", "logs", host.name).stdout
    assert "of an earlier worker" in lines
    assert "of another program" not in lines
    with Command(swarm.hosts[0], "swarm-cli", "node", "logs", "-f", "--tail", "1", host.name) as follower:
        follower.wait_for_output()
        before = follower.received_bytes
        host.run([*as_worker, "echo", "x" * 5000])
        follower.wait_for_output(before + 5000)


def test_a_log_outlives_its_task_and_its_service(swarm: Swarm) -> None:
    def lines(name: str) -> list[dict]:
        return [json.loads(line) for line in swarm.cli("logs", name, "--format", "json").stdout.splitlines()]

    swarm.cli("service", "create", "-d", "--name", "past", "--init", IMAGE, "sh", "-c", "echo evidence; sleep 3600")
    swarm.wait(lambda: lines("past"), "its line", 60)
    (line,) = lines("past")
    swarm.cli("service", "scale", "past=0")
    (host,) = (host for host in swarm.hosts if host.name == line["node"])
    containers = ["docker", "ps", "--all", "--quiet", "--filter", "label=swarm.service.name=past"]
    swarm.wait(lambda: not host.run(containers).stdout, "the container's removal", 60)
    swarm.wait(lambda: lines("past") == [line], "the kept line", 60)
    swarm.cli("service", "rm", "past")
    swarm.wait(lambda: lines("past") == lines(line["task"][:12]) == [line], "the line of the removed service", 60)
