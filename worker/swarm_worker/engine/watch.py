"""The engine's stream of events, on a thread of its own, kept open for as long as the worker runs.

Each time the stream opens, the containers are listed *after* the subscription, so that no event is missed between the
two.  An event may therefore be reported twice, which the core tolerates.  When the stream breaks, the engine is
reported down, and the first retries follow quickly: an engine that restarts is away for a third of a second.

An engine that hangs keeps its stream open and sends nothing, so a second thread pings it.

A container that exits with 0 has finished its work, or was stopped.  Only the events before its end tell which: the
engine reports each signal that it sends.  It remembers its last events until it restarts, which is enough for
containers that ended while the stream was not open.  When the events are gone, the container counts as stopped.

A container is *interrupted* if it ends while the engine or the machine shuts down, or is found ended without an event
of that.  Its exit code then says nothing about the program.  But health checks soon push events out of the engine's
memory, so a failure also counts if another container has run since before it.
"""

import contextlib
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import structlog
from swarm_api import naming
from swarm_api.ids import short_id
from swarm_api.runtime._restarts import contained, note_failure, start_thread

from swarm_worker.core.events import (
    ActedOn,
    Container,
    ContainerExited,
    ContainerGone,
    EngineDown,
    EngineUp,
    Health,
    HealthChanged,
    ListingBegan,
    PauseChanged,
    Phase,
)
from swarm_worker.engine import parse
from swarm_worker.engine.anonymous_volumes import AnonymousVolumeWatch
from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.early_checks import is_in_long_start
from swarm_worker.engine.process_watch import ProcessWatch
from swarm_worker.engine.removal import VolumeSweeper
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.shutdown import is_shutting_down
from swarm_worker.tasks.runtime import EngineError, NotFoundError, RuntimeEvent, UnavailableError

MIN_BACKOFF_S = 0.05
MAX_BACKOFF_S = 2.0
PING_INTERVAL_S = 5.0
PING_TIMEOUT_S = 10
_PART = "engine watch"
_LAST_OUTPUT_TIMEOUT_S = 5  # the report of a failure waits for it

#: Signals by which people have a program do something other than end: HUP, USR1, USR2, CHLD, CONT, WINCH.
_NOT_TO_END = frozenset({"1", "10", "12", "17", "18", "28"})

#: The ids of a container and of its task: what has happened to it under an earlier task does not count.
_Run = tuple[str, str]

log = structlog.get_logger(__name__)


class EngineWatch:
    """Calls a listener with the events of the engine and of this node's containers."""

    def __init__(
        self,
        api: DockerApi,
        node_id: str,
        run_files: RunFiles,
        listener: Callable[[RuntimeEvent], None],
        ping_timeout_s: int = PING_TIMEOUT_S,
    ) -> None:
        """An engine that does not answer a ping within `ping_timeout_s` counts as down."""
        self._api = api
        self._notify = listener
        self.processes = ProcessWatch(listener)
        self.volumes = AnonymousVolumeWatch(listener)
        self._sweeper = VolumeSweeper(api)
        self._ping_timeout_s = ping_timeout_s
        self._node_id = node_id
        self._run_files = run_files
        self._stray_ids: set[str] = set()  # the only containers of other nodes whose events count
        self._unreadable_ids: set[str] = set()  # in the last listing
        self._closing = threading.Event()
        self._listing = threading.Lock()  # one list at a time: ListingBegan and EngineUp come in pairs
        self._stream: Any = None  # only the watching thread sets it; the others close it
        self._signaled: set[_Run] = set()  # those that were sent a signal to end
        self._polled: dict[str, str] = {}  # container id -> task id; see `_poll_health`
        self._is_stopping = False  # the engine was reported down, but its stream still brings the last exits
        self._backoff_s = MIN_BACKOFF_S

    def start(self) -> None:
        """Start the threads. The listener's first event is EngineUp or EngineDown."""
        start_thread(_PART, self._run)
        start_thread("engine ping", self._ping_loop)
        start_thread("volume watch", self.volumes.run)
        start_thread("volume sweep", self._sweeper.run)

    def close(self) -> None:
        """Stop; the threads end soon afterwards."""
        self._closing.set()
        self.processes.close()
        self.volumes.close()
        self._sweeper.close()
        self._close_stream()

    def resync(self) -> None:
        """List the containers again, now, on the caller's thread."""
        try:
            self._list()
        except EngineError as problem:
            self._notify(EngineDown(str(problem)))
            self._close_stream()  # so that `_run` opens it again when the engine is back

    def _run(self) -> None:
        while not self._closing.is_set():
            try:
                self._follow_events()
                reason = "Docker closed its stream of events."
            except EngineError as problem:
                reason = str(problem)
            first_break = self._backoff_s == MIN_BACKOFF_S
            if self._closing.wait(self._backoff_s):
                return
            if first_break:  # the stream may have broken while the engine still answers
                reason = self._ping_error()
            if reason:
                self._notify(EngineDown(reason))
            self._backoff_s = min(self._backoff_s * 2, MAX_BACKOFF_S)

    def _ping_loop(self) -> None:
        while not self._closing.wait(min(PING_INTERVAL_S, self._ping_timeout_s)):
            if self._stream is not None and (why := self._ping_error()):
                self._notify(EngineDown(why))
                self._close_stream()  # so that `_run` opens it again when the engine is back
            elif self._stream is not None and self._is_stopping:  # it answers after all
                self._close_stream()
            elif self._stream is not None:
                self._poll_health()

    def _poll_health(self) -> None:
        """Ask about the containers for which no event says when they are unhealthy.

        After a pause the engine calls a container unhealthy already, and with early checks it does so too late.
        """
        for container_id, task_id in list(self._polled.items()):
            with contained(_PART, _subject(container_id)):
                self._notify_health(task_id, container_id, "")

    def _ping_error(self) -> str:
        """Ping the engine; why it does not answer, or an empty string."""
        try:
            with self._api.call(self._ping_timeout_s) as client:
                client.ping()
        except EngineError as problem:
            return str(problem)
        return ""

    def _follow_events(self) -> None:
        """Open the stream, list the containers, and pass the events on until the stream ends."""
        self._api.negotiate()
        filters = self._filters("kill", "die", "destroy", "health_status", "pause", "unpause")
        with self._api.translated_errors(), contextlib.closing(self._api.events_client()) as client:
            stream = self._stream = client.events(decode=True, filters=filters)
            self._is_stopping = False
            try:
                if self._closing.is_set():  # `close` found no stream yet
                    return
                self._list()
                self._backoff_s = MIN_BACKOFF_S
                for event in stream:
                    self._take(event)
            finally:
                self._close_stream()
                self._stream = None

    def _take(self, event: dict[str, Any]) -> None:
        with contained(_PART, "an event"):
            self._on_event(event)
            return
        self._list()  # tells what the event would have

    def _close_stream(self) -> None:
        if (stream := self._stream) is not None:
            with contextlib.suppress(OSError, AttributeError):  # the engine closed it at the same time
                stream.close()

    def _list(self) -> None:
        with self._listing:
            self._notify(ListingBegan())
            handed_on = self._run_files.container_ids()
            with self._api.call(SHORT_TIMEOUT_S) as client:
                found = client.containers(all=True, filters={"label": naming.NODE_ID_LABEL})
            for gone in handed_on.difference(summary["Id"] for summary in found):
                self._run_files.remove(gone)
            containers, strays = [], []
            unreadable: dict[str, str] = {}  # container id -> task id
            for summary in found:
                labels = summary.get("Labels") or {}
                try:
                    if labels[naming.NODE_ID_LABEL] == self._node_id:
                        containers.append(self._inspect(summary["Id"]))
                    elif any(mount.get("RW") for mount in summary.get("Mounts") or ()):
                        self._stray_ids.add(summary["Id"])
                        strays.append(self._inspect(summary["Id"]))
                except NotFoundError:
                    pass  # removed since
                except UnavailableError:
                    raise
                except Exception as error:  # noqa: BLE001 - one container must not hide the others
                    unreadable[summary["Id"]] = parse.listed_task(summary)
                    if summary["Id"] in self._unreadable_ids:  # once is usual for a container that is being removed
                        note_failure(_PART, error, _subject(summary["Id"]))
            self._unreadable_ids = set(unreadable)
            running_strays = tuple(stray for stray in strays if stray.phase is Phase.RUNNING)
            listed = tuple(self._with_cause_of_exit(containers))
            self._notify(EngineUp(listed, running_strays, frozenset(unreadable.values())))
            for container in containers:
                self.processes.add(container)
            self._sweeper.request()

    def _with_cause_of_exit(self, containers: list[Container]) -> list[Container]:
        """The containers; those that exited say whether they were stopped or interrupted."""
        if not any(one.phase is Phase.EXITED for one in containers):
            return containers
        signaled: set[_Run] = set()
        died: dict[_Run, bool] = {}  # whether a signal came first
        with self._api.call(SHORT_TIMEOUT_S) as client:
            past = client.events(since=1, until=int(time.time()) + 1, decode=True, filters=self._filters("kill", "die"))
            for event in past:
                with contained(_PART, "an event"):
                    run = _run_of(event)
                    if _ends(event):
                        signaled.add(run)
                    elif event["Action"] == "die":
                        died[run] = run in signaled
        up_since = min((one.since for one in containers if one.phase is Phase.RUNNING), default="")
        return [_with_cause(container, died, up_since) for container in containers]

    def _filters(self, *actions: str) -> dict[str, Any]:
        return {"type": "container", "event": list(actions), "label": naming.NODE_ID_LABEL}

    def _on_event(self, event: dict[str, Any]) -> None:
        container_id, task_id = run = _run_of(event)
        attributes = event["Actor"]["Attributes"]
        if attributes.get(naming.NODE_ID_LABEL, self._node_id) != self._node_id and container_id not in self._stray_ids:
            return
        action = str(event["Action"])
        log.debug("container event", action=action, container_id=short_id(container_id), task_id=task_id)
        if action == "kill":
            self._notify(ActedOn(task_id, action, {"signal": attributes.get("signal", "")}))
        if _ends(event):
            self._signaled.add(run)
        elif action == "die":
            self.volumes.finish(container_id, task_id)
            self._notify(self._exit_event(task_id, container_id, int(attributes.get("exitCode") or 0)))
            self._signaled.discard(run)
        elif action == "destroy":
            self.volumes.finish(container_id, task_id)
            self._polled.pop(container_id, None)
            self._run_files.remove(container_id)
            self._notify(ContainerGone(task_id, container_id))
            self._sweeper.request()
        elif action in ("pause", "unpause"):
            self._polled[container_id] = task_id
            self._notify(PauseChanged(task_id, container_id, action == "pause"))
        elif action.startswith("health_status"):
            self._notify_health(task_id, container_id, action)

    def _exit_event(self, task_id: str, container_id: str, exit_code: int) -> ContainerExited:
        was_stopped = (container_id, task_id) in self._signaled
        if (was_stopped and self._engine_stops()) or _ended_by_shutdown(exit_code):
            return ContainerExited(task_id, container_id, exit_code, was_stopped=True, interrupted=True)
        if exit_code == 0:
            return ContainerExited(task_id, container_id, 0, was_stopped=was_stopped)
        try:  # only an inspection tells whether the kernel's out-of-memory killer ended it
            found = with_last_output(self._api, self._inspect(container_id))
        except EngineError:
            return ContainerExited(task_id, container_id, exit_code, was_stopped=was_stopped)
        return ContainerExited(
            task_id, container_id, exit_code, found.oom_killed, found.error, found.last_output, was_stopped
        )

    def _engine_stops(self) -> bool:
        """Find out whether the engine shuts down, and report that. It then serves only connections that are open."""
        if not self._is_stopping:
            try:
                with self._api.translated_errors(), contextlib.closing(self._api.events_client()) as client:
                    client.timeout = self._ping_timeout_s
                    client.ping()
            except EngineError as problem:
                self._notify(EngineDown(str(problem)))
                self._is_stopping = True
        return self._is_stopping

    def _notify_health(self, task_id: str, container_id: str, action: str) -> None:
        if action.endswith(" healthy"):
            self._notify(HealthChanged(task_id, container_id, Health.HEALTHY))
            return
        with contextlib.suppress(EngineError):  # the container or the engine is gone, which has its own event
            found = self._inspect(container_id)
            self._notify(
                HealthChanged(task_id, container_id, found.health, found.health_output, found.is_out_of_retries)
            )

    def _inspect(self, container_id: str) -> Container:
        with self._api.call(SHORT_TIMEOUT_S) as client:
            inspected = client.inspect_container(container_id)
        return self.observe(parse.container(inspected, self._run_files.of(container_id)), inspected)

    def observe(self, container: Container, inspected: dict[str, Any]) -> Container:
        """Watch for the changes of a container that have no event, and return it with its volumes."""
        if container.is_check_interrupted or is_in_long_start(inspected):
            self._polled[container.id] = container.task_id
        else:
            self._polled.pop(container.id, None)
        return self.volumes.add(container, inspected)


def with_last_output(api: DockerApi, container: Container) -> Container:
    """The container with its last lines, if it failed and its log driver can be read; else as it is."""
    if container.phase is not Phase.EXITED or not container.exit_code:
        return container
    with contextlib.suppress(EngineError), api.call(_LAST_OUTPUT_TIMEOUT_S) as client:
        since_s = container.log_since_ns / 1e9 or None
        log = client.logs(container.id, tail=parse.LINES_SEARCHED, since=since_s)
        return replace(container, last_output=parse.last_lines(log))
    return container


def _subject(container_id: str) -> str:
    return f"container {short_id(container_id)}"


def _run_of(event: dict[str, Any]) -> _Run:
    attributes = event["Actor"]["Attributes"]
    return event["Actor"]["ID"], parse.task_named(attributes.get("name", ""), attributes)


def _ends(event: dict[str, Any]) -> bool:
    """Whether the engine sent a signal by which a container should end."""
    return bool(event["Action"] == "kill" and event["Actor"]["Attributes"].get("signal") not in _NOT_TO_END)


def _ended_by_shutdown(exit_code: int) -> bool:
    """At a shutdown systemd may send SIGTERM to containers itself, of which the engine knows nothing."""
    return exit_code in (0, 128 + signal.SIGTERM) and is_shutting_down(if_unanswered=False)


def _with_cause(container: Container, died: dict[_Run, bool], up_since: str) -> Container:
    if container.phase is not Phase.EXITED or container.oom_killed:
        return container
    if (run := (container.id, container.task_id)) in died:
        return replace(container, was_stopped=died[run])
    if container.exit_code and up_since and up_since < container.since:
        return container
    return replace(container, was_stopped=True, interrupted=True)
