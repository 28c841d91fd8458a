"""Starting, calling and stopping the node's daemon, swarm-worker.

Where systemd runs, the daemon is a unit, `raftswarm.service`; elsewhere it is a background process in a session of its
own, with its log in <state>/log/worker.log.  The daemon locks its pid file, so starting it twice does no harm.
"""

import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from swarm_api import defaults
from swarm_api.client._polling import poll
from swarm_api.defaults import SYSTEMD_UNIT
from swarm_api.files.atomic_file import open_log
from swarm_api.files.machine_files import runs_in_image
from swarm_api.node_file import NodeFile, NodeFileError
from swarm_api.node_paths import NodePaths

from swarm_cli.errors import DaemonError
from swarm_cli.local import unit
from swarm_cli.session import Session

if TYPE_CHECKING:
    import grpc
    from swarm_api.node_pb2 import StatusResponse
    from swarm_api.node_pb2_grpc import NodeControlStub

_SYSTEMD = Path("/run/systemd/system")
_START_S = 20.0
_STOP_S = 20.0
_STATUS_S = 5.0
_POLL_INTERVAL_S = 0.02
_Request = TypeVar("_Request")
_Response = TypeVar("_Response")


def node_paths(session: Session) -> NodePaths:
    """Where this node keeps its files: as the command line says, or the environment."""
    return NodePaths.find(session.state_dir, session.run_dir)


def node_file(session: Session) -> NodeFile | None:
    """What node.json says; None when this machine is not a node, or when the user may not know."""
    try:
        return NodeFile.load(node_paths(session).node_dir)
    except (OSError, NodeFileError):
        return None


def local_node_id(session: Session) -> str:
    """The id of the node this machine is; empty when it is not a node."""
    node = node_file(session)
    return node.node_id if node else ""


@dataclass(frozen=True, slots=True)
class Daemon:
    """The daemon with these directories; `config_file` is passed on when it is started."""

    paths: NodePaths
    config_file: str | None = None

    @staticmethod
    def of(session: Session, config_file: str | None = None) -> "Daemon":
        """The daemon of this machine; DaemonError unless we are root, or the directories are our own."""
        paths = node_paths(session)
        if os.geteuid() != 0 and str(paths.state_dir) == defaults.STATE_DIR:
            raise DaemonError("This needs root: it starts the node's daemon and its containers; use sudo.")
        return Daemon(paths, config_file)

    @property
    def log_file(self) -> Path:
        """Its log, where systemd does not keep it."""
        return self.paths.log_dir / "worker.log"

    @property
    def _started_by_us(self) -> Path:
        """Holds the pid of a daemon that we put into the background: we may stop that one."""
        return self.paths.run_dir / "worker.by-cli"

    def ensure_running(self) -> None:
        """Start the daemon unless it runs; DaemonError with its last log line when it does not start."""
        if self.answers():
            return
        if runs_in_image():  # the container has started it
            self._await(lambda: False, self._log_line)
        elif _has_systemd():
            self._start_unit()
        else:
            process = self._start_process()
            _import_grpc()
            self._await(lambda: process.poll() is not None and not self._another_runs(), self._log_line)
            self._started_by_us.write_text(f"{process.pid}\n")

    def _another_runs(self) -> bool:
        """Whether a daemon holds the lock: it was started at the same time, at boot perhaps, and answers soon."""
        try:
            with self.paths.worker_pid_file.open() as held:
                fcntl.flock(held, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        except OSError:
            return False
        return False

    def answers(self) -> bool:
        """Whether the daemon answers on its socket."""
        if not self.paths.node_socket.exists():
            return False
        import grpc  # only now: a daemon that is to be started imports its own meanwhile
        from swarm_api.node_pb2 import StatusRequest

        try:
            with _channel(self.paths.node_socket) as channel:
                _stub(channel).Status(StatusRequest(), timeout=2.0)
        except grpc.RpcError:
            return False
        return True

    def status(self) -> "StatusResponse":
        """The node's status; DaemonError when the daemon does not answer."""
        from swarm_api.node_pb2 import StatusRequest

        return self.call(lambda stub: stub.Status, StatusRequest(), _STATUS_S)

    def call(
        self,
        method: "Callable[[NodeControlStub], grpc.UnaryUnaryMultiCallable[_Request, _Response]]",
        request: _Request,
        timeout_s: float,
    ) -> _Response:
        """The daemon's answer; DaemonError with its own sentence when it refuses."""
        import grpc

        try:
            with _channel(self.paths.node_socket) as channel:
                return method(_stub(channel))(request, timeout=timeout_s)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.PERMISSION_DENIED:  # this daemon can never run a node
                self.stop()
            raise DaemonError(self._refusal(error, timeout_s)) from None

    def _refusal(self, error: "grpc.RpcError", timeout_s: float) -> str:
        import grpc

        if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
            return f"The daemon did not finish within {timeout_s:.0f} s; see its log ({self._where_log()})."
        if error.code() == grpc.StatusCode.UNAVAILABLE:
            return f"The daemon (swarm-worker) stopped; see its log ({self._where_log()})."
        return error.details() or f"The daemon failed ({error.code().name}); see its log ({self._where_log()})."

    def _where_log(self) -> str:
        return f"journalctl -u {SYSTEMD_UNIT}" if _has_systemd() else str(self.log_file)

    def command(self) -> list[str]:
        """The command line that starts the daemon."""
        flags = ["--state-dir", str(self.paths.state_dir), "--run-dir", str(self.paths.run_dir)]
        if self.config_file:
            flags += ["--config", str(Path(self.config_file).absolute())]
        return [*worker_command(), *flags]

    def _start_unit(self) -> None:
        unit.enable(self.command())
        has_started = unit.restart()
        try:
            self._await(lambda: not has_started, lambda: readable(unit.last_line()))
        except DaemonError:
            if not self.paths.node_dir.exists():  # systemd would try it forever, on a machine that is not a node
                unit.disable()
            raise

    def _start_process(self) -> "subprocess.Popen[bytes]":
        try:
            with open_log(self.log_file) as log:
                return subprocess.Popen(
                    self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/", start_new_session=True
                )
        except OSError as error:
            raise DaemonError(f"The daemon cannot be started: {error.filename}: {error.strerror}.") from error

    def _await(self, has_ended: Callable[[], bool], last_line: Callable[[], str]) -> None:
        for answers in poll(self.answers, _START_S, interval_s=_POLL_INTERVAL_S):
            if answers:
                return
            if has_ended():
                raise DaemonError(f"The daemon (swarm-worker) does not start: {last_line() or 'its log is empty'}")
        raise DaemonError(
            f"The daemon (swarm-worker) does not answer within {_START_S:.0f} s; the last line of its log: "
            f"{last_line()}"
        )

    def _log_line(self) -> str:
        try:
            lines = self.log_file.read_text(errors="replace").splitlines()
        except OSError:
            return ""
        return readable(next((line for line in reversed(lines) if line.strip()), ""))

    def stop(self) -> None:
        """Stop the daemon if `init` or `join` started it; leave any other alone."""
        if _has_systemd() and unit.is_ours():
            unit.disable()
            return
        try:
            ours = self._started_by_us.read_text().strip()
            running = self.paths.worker_pid_file.read_text().strip()
        except OSError:
            return
        self._started_by_us.unlink(missing_ok=True)
        if ours == running and ours.isdecimal():
            _end_process(int(ours))


def _has_systemd() -> bool:
    return _SYSTEMD.is_dir() and not runs_in_image()


def _import_grpc() -> None:
    """Import what calls to the daemon need, while it starts on another processor."""
    import grpc  # noqa: F401
    import swarm_api.node_pb2_grpc  # noqa: F401


def _channel(socket: Path) -> "grpc.Channel":
    import grpc

    return grpc.insecure_channel(f"unix:{socket}", [("grpc.use_local_subchannel_pool", 1)])


def _stub(channel: "grpc.Channel") -> "NodeControlStub":
    from swarm_api.node_pb2_grpc import NodeControlStub

    return NodeControlStub(channel)


def worker_command() -> list[str]:
    """How to call swarm-worker: the script next to ours, else next to Python's, else on the PATH."""
    for folder in (Path(sys.argv[0]).absolute().parent, Path(sys.executable).parent):
        if (folder / "swarm-worker").is_file():
            return [str(folder / "swarm-worker")]
    found = shutil.which("swarm-worker")
    if found is None:
        raise DaemonError("swarm-worker is not installed; install the package raftswarm again.")
    return [found]


def readable(line: str) -> str:
    """A log line for people: of a JSON line its event and its details."""
    try:
        entry = json.loads(line)
    except ValueError:
        return line.strip()
    if not isinstance(entry, dict):
        return line.strip()
    details = [str(entry[key]) for key in ("event", "reason", "error", "exception") if entry.get(key)]
    return ": ".join(details) or line.strip()


def _end_process(pid: int) -> None:
    """SIGTERM, and wait until it is gone; DaemonError when it stays."""
    try:
        os.kill(pid, signal.SIGTERM)
    except ProcessLookupError:
        return
    if not any(poll(lambda: _is_gone(pid), _STOP_S, interval_s=_POLL_INTERVAL_S)):
        raise DaemonError(f"The daemon (process {pid}) does not stop; its log says why.")


def _is_gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in ("Z", "X")
    except OSError:
        return True
