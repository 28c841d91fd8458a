"""What the full-screen view shows, read in the background.

Lists are read again and again, with pauses that grow with the time that it takes, so that a large cluster is not kept
busy with it.  Tasks are read only while they are shown, and what containers use as well.  Each thread has a client of
its own.  The view looks at `data` and `version` when it likes.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError, RequestError
from swarm_api.control_pb2 import GetInfoResponse, ListNodesResponse, ListServicesResponse
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.objects_pb2 import Node, Task
from swarm_api.states import WANTED

from swarm_cli.render.usage import ClusterUsage

_REFRESH_INTERVAL_S = 2.0
_INTERVAL_PER_READ = 5  # times as long as reading took
_RETRY_S = 3.0
_HISTORY = timedelta(hours=1)
_MAX_EVENTS = 1000


@dataclass(frozen=True, slots=True)
class Scope:
    """Whose tasks are shown: of all services, of one, or of a node."""

    title: str = ""
    service_id: str = ""
    node_id: str = ""


@dataclass(frozen=True, slots=True)
class Data:
    """The cluster as it was read last."""

    info: GetInfoResponse = field(default_factory=GetInfoResponse)
    nodes: ListNodesResponse = field(default_factory=ListNodesResponse)
    node_of: Mapping[str, Node] = field(default_factory=dict)  #: by id
    services: ListServicesResponse = field(default_factory=ListServicesResponse)
    tasks: tuple[Task, ...] = ()
    scope: Scope | None = None  #: of `tasks`; None: they were not read yet
    events: deque[ClusterEvent] = field(default_factory=lambda: deque(maxlen=_MAX_EVENTS))  #: newest first
    usage: ClusterUsage = field(default_factory=ClusterUsage)
    problem: str = ""  #: why it is outdated, or not complete


class Feed:
    """Reads the cluster until it is closed."""

    def __init__(self, connect: Callable[[], Client]) -> None:
        self.data = Data()
        self.version = 0  #: grows with each change of `data`
        self.failure: Exception | None = None  #: a bug ended a thread
        self._connect = connect
        self._scope: Scope | None = None
        self._lock = threading.Lock()
        self._is_closed = threading.Event()
        self._is_refresh_due = threading.Event()
        self._wants_usage = threading.Event()

    def start(self) -> None:
        """Begin to read."""
        for work in (self._read_lists, self._read_events, self._read_usage):
            threading.Thread(target=self._run, args=(work,), name=work.__name__, daemon=True).start()

    def close(self) -> None:
        """End all threads with their next answer."""
        self._is_closed.set()
        self._is_refresh_due.set()
        self._wants_usage.set()

    def want(self, scope: Scope | None, *, usage: bool) -> None:
        """Read these tasks from now on (None: none), and what containers use."""
        if scope != self._scope:
            self._scope = scope
            self._is_refresh_due.set()
        if usage:
            self._wants_usage.set()
        elif not self._is_closed.is_set():
            self._wants_usage.clear()

    def _run(self, work: Callable[[Client], None]) -> None:
        try:
            with self._connect() as client:
                while not self._is_closed.is_set():
                    with self._noting_problems():
                        work(client)
                    self._is_closed.wait(_RETRY_S)
        except Exception as error:  # noqa: BLE001 - the view ends with it
            self.failure = error

    @contextmanager
    def _noting_problems(self) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            if not self._is_closed.is_set():
                self._change(problem=str(error))

    def _change(self, **changes: Any) -> None:
        with self._lock:
            self.data = replace(self.data, **changes)
            self.version += 1

    def _read_lists(self, client: Client) -> None:
        while not self._is_closed.is_set():
            self._is_refresh_due.clear()
            began = time.monotonic()
            self._change(info=client.info(stale=True))
            problems: list[str] = []
            for read in (self._read_nodes, self._read_services, self._read_tasks):
                try:
                    read(client)
                except RequestError as error:  # the user may see some kinds only
                    problems.append(str(error))
            self._change(problem=" ".join(problems))
            self._is_refresh_due.wait(max(_REFRESH_INTERVAL_S, _INTERVAL_PER_READ * (time.monotonic() - began)))

    def _read_nodes(self, client: Client) -> None:
        nodes = client.nodes.list_with_warnings()
        self._change(nodes=nodes, node_of={node.id: node for node in nodes.nodes})

    def _read_services(self, client: Client) -> None:
        self._change(services=client.services.list_with_progress())

    def _read_tasks(self, client: Client) -> None:
        scope = self._scope
        if scope is None:
            return
        tasks = client.tasks.list(
            service_ids=[scope.service_id] if scope.service_id else (),
            node_ids=[scope.node_id] if scope.node_id else (),
            desired_states=() if scope.title else list(WANTED),  # type: ignore[arg-type]  # numbers of states
        )
        self._change(tasks=tuple(tasks), scope=scope)

    def _read_events(self, client: Client) -> None:
        self.data.events.clear()
        for event in client.events(since=datetime.now(UTC) - _HISTORY):
            self.data.events.appendleft(event)
            self._change()

    def _read_usage(self, client: Client) -> None:
        while not self._is_closed.is_set():
            self._wants_usage.wait()
            self._change(usage=ClusterUsage())
            with closing(client.containers.usage((), _REFRESH_INTERVAL_S)) as answers:
                for answer in answers:
                    if not self._wants_usage.is_set():
                        break
                    self.data.usage.take(answer)
                    self._change()
