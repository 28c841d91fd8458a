"""A copy of the leader's machine next to its original, on the clients' host, which no partition cuts off."""

import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager

from testbed.host import Host
from testbed.process import send_signal, wait_until
from tests.nemesis.managers import PROGRAM, START_S, Cluster

DAEMON = "swarm-worker"
ALONE_S = 10.0


@contextmanager
def copied_manager(cluster: Cluster) -> Iterator[None]:
    """Run the copy's manager, as if its daemon had missed the original; then the daemon, until the block ends."""
    host = cluster.client_host
    _copy_disk(cluster, host)
    with _running(host, PROGRAM, "run"):
        socket = ["test", "-S", "/run/raftswarm/manager.sock"]
        wait_until(lambda: host.run(socket, check=False).returncode == 0, "the copy's manager to start", START_S)
        time.sleep(ALONE_S)
    with _running(host, DAEMON):
        wait_until((host.folder / "raftswarm/node/copy-of").exists, "the copy to learn that it is one", START_S)
    with _running(host, DAEMON):
        yield
        assert _pids(host, DAEMON), "the copy's daemon has ended"
        assert not _pids(host, PROGRAM), "the copy has started a manager"


def _copy_disk(cluster: Cluster, host: Host) -> None:
    original = cluster.leader() or cluster.managers[0]
    original.host.cgroup.freeze()
    try:
        shutil.copytree(original.state_dir, host.folder / "raftswarm", dirs_exist_ok=True)
    finally:
        original.host.cgroup.thaw()


@contextmanager
def _running(host: Host, program: str, *arguments: str) -> Iterator[None]:
    host.spawn([program, *arguments], host.folder / "copy.log")
    try:
        yield
    finally:
        for pid in _pids(host, program):
            send_signal(pid, signal.SIGKILL)
        wait_until(lambda: not _pids(host, program), f"the end of the copy's {program}", START_S)


def _pids(host: Host, program: str) -> list[int]:
    return [process.pid for process in host.processes() if process.name == program]
