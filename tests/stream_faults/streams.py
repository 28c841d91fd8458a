"""One stream of each kind, from a user's machine through a follower into the tasks of a worker."""

import re
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from uuid import uuid4

from testbed.swarm import API_PORT, Swarm
from tests.stream_faults.command import DEADLINE_S, Command

SERVICE = "streams"
FILE_BYTES = 100 * 1024 * 1024  # more than all buffers on the way hold
_TICK = "while :; do echo tick; sleep 0.3; done"
_SERVE = f"truncate -s {FILE_BYTES} /large; nc -ll -p 7 -e sh -c '{_TICK}' & {_TICK}"
_LOCAL_PORT = 7007
_READ_PORT = ("bash", "-c", f"cat < /dev/tcp/127.0.0.1/{_LOCAL_PORT}")
_OF_EXEC = "sleep 12345"  # it writes nothing, so no broken pipe ends it


def prepare(swarm: Swarm) -> None:
    """Make the fourth host a user's machine, and start the tasks on the fifth.

    Each copy gets a task of its own, because the engine locks a container meanwhile.
    """
    swarm.cli("context", "create", SERVICE)
    exported = swarm.cli("context", "export", SERVICE, "-").stdout
    swarm.hosts[3].run(["swarm-cli", "context", "import", SERVICE, "-"], stdin=exported)
    swarm.cli(
        *("service", "create", "--name", SERVICE, "--replicas", "3", "--constraint", "node.hostname == n5", "--init"),
        *("--on-disconnect", "keep", "--restart-delay", "0s", "busybox:local", "sh", "-c", _SERVE),
    )


class Streams:
    """Streams that are under way."""

    def __init__(self, swarm: Swarm, stack: ExitStack) -> None:
        self.swarm, self._stack = swarm, stack
        self.user, self.node = swarm.hosts[3:5]
        self.leader = swarm.leader()
        self.manager = next(host for host in swarm.managers if host is not self.leader)
        first = f"{SERVICE}.1"
        self.exec = self.start("exec", first, "sh", "-c", f"({_TICK}) & exec {_OF_EXEC}")
        self.attach = self.start("attach", first)
        self.run = self.start("run", SERVICE, "sh", "-c", _TICK)
        for one in (self.exec, self.run):
            one.type(b"a part of its input, so that it ends with its client")
        self.forward = self.start("port-forward", first, f"{_LOCAL_PORT}:7")
        self.logs = self.start(
            "service", "logs", "--follow", "--tail", "1", "--filter", "slot=1", SERVICE, may_move=True
        )
        self.stats = self.start("stats", first, may_move=True)
        self.events = self.start("events", "--since", "1h", may_move=True)
        for one in (*self.processes, self.forward, self.logs, self.stats, self.events):
            one.wait_for_output()
        self.connection = stack.enter_context(Command(self.user, *_READ_PORT))
        self.copy_out = self.start("cp", f"{SERVICE}.2:/large", "-")
        self.copy_in = self.start("cp", "-", f"{SERVICE}.3:/")
        entry = tarfile.TarInfo("copied")
        entry.size = FILE_BYTES
        self.copy_in.send(entry.tobuf(), FILE_BYTES + tarfile.RECORDSIZE)
        self.connection.wait_for_output()
        self.copy_out.wait_for_output()
        swarm.wait(lambda: self.copy_in.sent_bytes > 2**20, "the copy is under way", DEADLINE_S)
        assert self._exec_runs()

    @property
    def processes(self) -> tuple[Command, ...]:
        return self.exec, self.attach, self.run

    def fail(self, reason: str) -> None:
        """Wait until the processes and the copies have ended with this reason."""
        for one in (*self.processes, self.copy_out, self.copy_in):
            one.fails(reason)

    def connection_fails(self, reason: str) -> None:
        """Wait until the forwarded connection is reset: its end must not look like the end of the data."""
        assert self.connection.wait() != 0
        assert re.match(rf"Port 7: ({reason})", self.forward.errors), self.forward.errors

    def copies_complete(self) -> None:
        assert (self.copy_out.wait(), self.copy_in.wait()) == (0, 0), self.copy_out.errors + self.copy_in.errors
        assert self.copy_out.received_bytes > FILE_BYTES

    def followers_go_on(self) -> None:
        """Wait until logs, stats and events show something new."""
        self.logs.goes_on()
        self.stats.goes_on()
        before = self.events.received_bytes
        self.swarm.cli("node", "update", "--label-add", f"seen={uuid4()}", self.user.name, host=self.leader)
        self.events.wait_for_output(before)

    def recover(self) -> None:
        """Wait until all that outlives a fault works again."""
        self.swarm.wait_ready()
        self.swarm.cli("service", "scale", f"{SERVICE}=3")  # waits for its tasks
        self.followers_go_on()
        read = ["bash", "-c", f"head -n 1 < /dev/tcp/127.0.0.1/{_LOCAL_PORT}"]
        self.swarm.wait(lambda: self.user.run(read).stdout == "tick\n", "a new connection", DEADLINE_S)

    def wait_until_gone(self) -> None:
        """Wait until nothing that the users started is left."""
        self.swarm.wait(lambda: not self._exec_runs(), "the end of the command of exec", DEADLINE_S)
        self.swarm.wait(lambda: "_run_" not in self.swarm.cli("service", "ls").stdout, "the end of run", DEADLINE_S)

    def _exec_runs(self) -> bool:
        return self.node.run(["pgrep", "-fx", _OF_EXEC], check=False).returncode == 0

    def start(self, *words: str, may_move: bool = False) -> Command:
        """Start a command through `manager`; with `may_move`, it also knows the others."""
        managers = dict.fromkeys([self.manager, *(self.swarm.managers if may_move else ())])
        way = ("--context", SERVICE, "--manager", ",".join(f"{one.address}:{API_PORT}" for one in managers))
        return self._stack.enter_context(Command(self.user, "swarm-cli", *way, *words))


@contextmanager
def under_way(swarm: Swarm) -> Iterator[Streams]:
    """The streams, for a fault and its repair; afterwards the cluster must be as it was."""
    with ExitStack() as stack:
        streams = Streams(swarm, stack)
        yield streams
        streams.recover()
    streams.wait_until_gone()
