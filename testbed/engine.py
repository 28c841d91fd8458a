"""A host's Docker engine: started, crashed and asked over its socket.

The engine listens on the default `/var/run/docker.sock` inside its host and, for us outside, on `docker.sock` in
the host's folder. Only the little of Docker's API that tests and benchmarks need is spoken here, with the standard
library: the product's own Docker adapter is under test and must not judge itself.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import signal
import socket
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any
from urllib.parse import quote

from testbed.errors import CommandFailed, HostUnavailable
from testbed.process import ProcessRef, wait_until

if TYPE_CHECKING:
    from testbed.host import Host

DEFAULT_OPTIONS = ("--live-restore", "--userland-proxy=false")
# What Docker's swarm mode, the peer in benchmarks, allows: it refuses live-restore.
SWARM_MODE_OPTIONS: tuple[str, ...] = ()
_CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
_CONTAINERD_FEATURE = "containerd-snapshotter"


class EngineError(CommandFailed):
    """The engine refused a request. `status` is its HTTP code."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout_s: float) -> None:
        super().__init__("docker", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))


class Engine:
    """The engine of one host."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.socket = host.folder / "docker.sock"
        self.log = host.folder / "dockerd.log"
        self.programs = host.folder / "engine"  # a link to those of another version than the testbed's, if any
        self.containerd_root = host.folder / "containerd"  # exists if containerd runs apart from dockerd
        self._settings_file = host.folder / "engine.json"
        self._daemon_file = host.folder / "etc" / "docker" / "daemon.json"

    def configure(self, options: Sequence[str] = (), environment: Sequence[str] = ()) -> None:
        """From its next start on, give it these options after the testbed's, and these variables (`NAME=value`)."""
        self._settings_file.write_text(json.dumps([list(options), list(environment)]))

    def install(self, programs: Path) -> None:
        """From its next start on it is the version in this folder (`engine_versions.fetch`), on this host alone."""
        self.programs.unlink(missing_ok=True)
        self.programs.symlink_to(programs)

    def choose_containerd_store(self) -> None:
        """From its next start on it has containerd's image store. Needs Docker 26 or later."""
        self._daemon_file.parent.mkdir(parents=True, exist_ok=True)
        self._daemon_file.write_text(json.dumps({"features": {_CONTAINERD_FEATURE: True}}))

    def has_containerd_store(self) -> bool:
        """Whether containerd's image store was chosen for it."""
        return self._daemon_file.exists() and _CONTAINERD_FEATURE in self._daemon_file.read_text()

    def pid(self) -> int | None:
        """dockerd's pid on this machine, or None while it does not run."""
        return next((process.pid for process in self._host.processes() if process.name == "dockerd"), None)

    def start(self, options: Sequence[str] = DEFAULT_OPTIONS, timeout_s: float = 60) -> float:
        """Start dockerd and wait until it answers; return the seconds that took. Nothing happens when it runs."""
        if self.pid() is not None:
            return wait_until(self.answers, f"{self._host.name}: an answer of the engine", timeout_s)
        self._remove_stale_pid_files()
        if self.containerd_root.exists():
            self._start_containerd(timeout_s)
            options = [*options, f"--containerd={_CONTAINERD_SOCKET}"]
        launcher = self._host.spawn(self._command(options), self.log)
        ref = ProcessRef.of(launcher)

        def ready() -> bool:
            if ref is None or not ref.alive():
                raise HostUnavailable(f"{self._host.name}: dockerd ended at once; its log says: {self._last_words()}")
            return self.answers()

        took_s = wait_until(ready, f"{self._host.name}: the start of the engine", timeout_s)
        self._check_store()
        return took_s

    def _check_store(self) -> None:
        """An old engine ignores the choice without a word."""
        if self.has_containerd_store() and "io.containerd.snapshotter" not in str(self.request("GET", "/info")):
            raise HostUnavailable(f"the engine of {self._host.name} has no containerd store: choose --engine 26 or 28")

    def _start_containerd(self, timeout_s: float) -> None:
        if all(process.name != "containerd" for process in self._host.processes()):
            settings = self._host.folder / "containerd.toml"
            settings.write_text('version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n')
            command = ["containerd", f"--config={settings}", f"--root={self.containerd_root}", "--log-level=warn"]
            self._host.spawn(command, self._host.folder / "containerd.log")
        wait_until(
            lambda: self._host.run(["test", "-S", _CONTAINERD_SOCKET], check=False).returncode == 0,
            f"{self._host.name}: the start of containerd",
            timeout_s,
        )

    def crash(self) -> None:
        """kill -9 dockerd. Containers live on; a containerd that it has started dies with it."""
        self._end(signal.SIGKILL)

    def stop(self) -> None:
        """End dockerd as an init system does. With live-restore, containers live on."""
        self._end(signal.SIGTERM)

    def use_containerd_store(self, *, apart: bool = False) -> None:
        """Restart with containerd's image store, which has none of the earlier images. Needs Docker 26 or later.

        With `apart`, containerd runs as packages set it up: on its own, and with its data outside of Docker's folder.
        """
        self.choose_containerd_store()
        self.stop()
        if apart:
            wait_until(
                lambda: all(process.name != "containerd" for process in self._host.processes()),
                f"{self._host.name}: the end of dockerd's containerd",
                timeout_s=60,
            )
            self.containerd_root.mkdir(exist_ok=True)
        self.start()

    def _end(self, number: int) -> None:
        pid = self.pid()
        if pid is None:
            raise HostUnavailable(f"the engine of {self._host.name} does not run: start it with engine-start")
        ref = ProcessRef.of(pid)
        if ref is not None:
            ref.kill(number)
            wait_until(lambda: not ref.alive(), f"{self._host.name}: the death of dockerd", timeout_s=60)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """dockerd hangs meanwhile: its sockets take calls, and no answer comes. Containers run on."""
        ref = ProcessRef.of(self.pid() or 0)
        if ref is None:
            raise HostUnavailable(f"the engine of {self._host.name} does not run: start it with engine-start")
        ref.kill(signal.SIGSTOP)
        try:
            yield
        finally:
            ref.kill(signal.SIGCONT)

    def answers(self) -> bool:
        try:
            self.request("GET", "/_ping", timeout_s=2)
        except (OSError, http.client.HTTPException, EngineError):
            return False
        return True

    def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, object] | None = None,
        body: object = None,
        timeout_s: float = 60,
    ) -> Any:
        """One request; the decoded answer. Raises EngineError for a refusal, OSError when it does not answer."""
        payload = None if body is None else json.dumps(body).encode()
        return self._exchange(method, _with_query(path, query), payload, "application/json", timeout_s)

    def containers(self, *, everything: bool = False, label: str | None = None) -> list[dict[str, Any]]:
        """The containers that run, or with `everything` also those that do not."""
        query: dict[str, object] = {"all": int(everything)}
        if label:
            query["filters"] = {"label": [label]}
        found: list[dict[str, Any]] = self.request("GET", "/containers/json", query=query)
        return found

    def images(self) -> set[str]:
        """The names (with tags) of the images it has."""
        listed = self.request("GET", "/images/json")
        return {name for image in listed for name in image["RepoTags"] or []}

    def config_digest(self, name: str) -> str:
        """The digest of an image's config: its id in the classic store, and in a cluster with either store."""
        engine_id = self.request("GET", f"/images/{name}/json")["Id"]
        index = self._host.run(["sh", "-c", f"docker save {engine_id} | tar -xO manifest.json"]).stdout
        (entry,) = json.loads(index)
        return f"sha256:{Path(entry['Config']).stem}"

    def load(self, archive: Path) -> None:
        """Load a `docker save` archive."""
        with archive.open("rb") as stream:
            said = self._exchange("POST", "/images/load?quiet=1", stream, "application/x-tar", 300)
        if "errorDetail" in str(said):
            raise EngineError(500, f"{self._host.name}: the engine refused {archive}: {said}")

    def remove_all_containers(self) -> None:
        """Remove every container by force, as fast as the engine can."""
        for container in self.containers(everything=True):
            query = {"force": 1, "v": 1}
            self.request("DELETE", f"/containers/{container['Id']}", query=query)

    def _exchange(self, method: str, path: str, body: bytes | IO[bytes] | None, kind: str, timeout_s: float) -> Any:
        connection = _UnixConnection(self.socket, timeout_s)
        try:
            connection.request(method, path, body, {"Content-Type": kind})
            answer = connection.getresponse()
            raw = answer.read()
        finally:
            connection.close()
        if answer.status >= 300:
            raise EngineError(answer.status, f"{self._host.name}: {method} {path}: {_message(raw)}")
        return _decoded(raw)

    def _command(self, options: Sequence[str]) -> list[str]:
        own, environment = json.loads(self._settings_file.read_text()) if self._settings_file.exists() else ([], [])
        # The cgroup driver is named because Docker would ask systemd, which no host runs.
        return [
            "env",
            *environment,
            "dockerd",
            "--host=unix:///var/run/docker.sock",
            f"--host=unix://{self.socket}",
            "--log-level=warn",
            "--exec-opt=native.cgroupdriver=cgroupfs",
            f"--cgroup-parent={self._host.cgroup.docker_parent}",
            *options,
            *own,
        ]

    def _remove_stale_pid_files(self) -> None:
        """After a crash another process may have the number in the pid file, and dockerd would refuse to start."""
        files = ["/run/docker.pid", "/run/docker/containerd/containerd.pid"]
        self._host.run(["rm", "-f", *files])

    def _last_words(self) -> str:
        lines = self.log.read_text(errors="replace").splitlines()
        return " | ".join(lines[-3:]) or "nothing"


def task_of(listed: Mapping[str, Any]) -> str:
    """Return the id of the task that has a listed container now. The container's label names its first task."""
    name: str = listed["Names"][0]
    return name.rpartition(".")[2]


def _with_query(path: str, query: Mapping[str, object] | None) -> str:
    if not query:
        return path
    pairs = (
        f"{key}={quote(json.dumps(value) if isinstance(value, dict) else str(value))}" for key, value in query.items()
    )
    return f"{path}?{'&'.join(pairs)}"


def _decoded(raw: bytes) -> Any:
    try:
        return json.loads(raw) if raw else None
    except json.JSONDecodeError:
        return raw.decode(errors="replace")  # streams of documents, and plain text


def _message(raw: bytes) -> str:
    decoded = _decoded(raw)
    return str(decoded.get("message", decoded) if isinstance(decoded, dict) else decoded)
