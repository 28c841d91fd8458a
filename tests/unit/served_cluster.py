"""A cluster in this process: the manager's real API on a socket, over the simulated core.

A request goes the way it goes in a manager: gate, door, servicers, state machine.  Only what runs tasks is fake: after
each write, the leader plans and the workers bring up their tasks, until nothing is left to do (`SimulatedCluster`).
"""

import asyncio
import inspect
import threading
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, aclosing, suppress
from functools import cache
from typing import Any, TypeVar

import grpc
from google.protobuf.message import Message
from swarm_api.control_pb2 import WaitServicesRequest, WatchRequest
from swarm_api.events_pb2 import ReadEventsRequest
from swarm_api.kinds import NODE, SERVICE, Kind, Stored
from swarm_api.objects_pb2 import Cluster, Node, Service, Task
from swarm_api.security.identity import make_token
from swarm_api.specs_pb2 import PrivilegePolicy
from swarm_api.states import is_wanted
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import NodeRole, TaskState
from swarm_manager.ca.pki import new_secret
from swarm_manager.core.state import diff
from swarm_manager.core.state.codec import schema_of
from swarm_manager.core.state.machine import Outcome
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.leader.volume_remover import VolumeRemover
from swarm_manager.rpc.auth import Authenticate, caller, local_admin
from swarm_manager.rpc.gate import Gate
from swarm_manager.rpc.skew import checking_versions
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.cluster_clock import ClusterClock
from swarm_manager.store.event_log import Batch, EventRing
from swarm_manager.store.interface import MemberStatus, RaftView
from swarm_manager.store.lookup import find
from swarm_manager.store.subscriptions import Inputs, Subscription, Topic

from tests.unit.container_logs import LoggingNodes
from tests.unit.core.simulated import SimulatedCluster
from tests.unit.manager import stores
from tests.unit.manager.in_process_manager import CA, door_to, handlers_of

MANAGER = "n1"
_FIVE_MINUTES_NS = 300 * 10**9
_TIMEOUT_S = 30.0

R = TypeVar("R")
O = TypeVar("O", bound=Stored)  # noqa: E741 - an object


@cache
def _loop() -> asyncio.AbstractEventLoop:
    """The event loop of all served clusters, on a thread of its own, because the client under test blocks."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=_keep_running, args=(loop,), name="served clusters", daemon=True).start()
    return loop


def _keep_running(loop: asyncio.AbstractEventLoop) -> None:
    # gRPC closes its socket in the thread that frees its last server, perhaps just after the loop has polled it.
    while True:
        with suppress(ValueError):
            loop.run_forever()


def in_background(work: Coroutine[Any, Any, R]) -> "Future[R]":
    """Start a coroutine on the loop."""
    return asyncio.run_coroutine_threadsafe(work, _loop())


def on_loop(function: Callable[..., R], *arguments: Any) -> R:
    """Call a function on the loop's thread, which owns the state."""

    async def call() -> R:
        return function(*arguments)

    if threading.current_thread().name == "served clusters":
        return function(*arguments)
    return in_background(call()).result(_TIMEOUT_S)


class _Core(SimulatedCluster):
    """The simulated core, which remembers its events for watchers.

    Its clock begins at the next full five minutes but one, so that schedules are due at the same step of each run, and
    so that tables say "just now" of all that it does, however long the test takes.
    """

    def __init__(self) -> None:
        self.ring = EventRing()
        super().__init__()
        self.now_ns = (time.time_ns() // _FIVE_MINUTES_NS + 2) * _FIVE_MINUTES_NS

    def submit(self, entry: ChangeSet) -> Outcome:
        before = self.snapshot
        outcome = super().submit(entry)
        events = diff.events(before, self.snapshot, entry)
        self.ring.publish([Batch(self.snapshot.index, self.now_ns, events, self.snapshot)])
        return outcome


class ServedCluster:
    """The cluster's state, as a test reads and changes it, and as the servicers do (`store.interface.Store`)."""

    def __init__(self) -> None:
        self.requests: list[Any] = []  #: in the order of their arrival
        self.fails_next: list[StatusError] = []  #: raised by the next requests, one each, in place of an answer
        self.loses_next: list[StatusError] = []  #: raised by the next requests, one each, after they were handled
        self.breaks_next: list[StatusError] = []  #: raised by the next streams, one each, after their first message
        self.breaks_open: list[StatusError] = []  #: raised by streams that are open, in place of their next message
        self.when_watched: list[Callable[[], object]] = []  #: called once each, when a watch, wait or events begin
        self.use_records: list[bytes] = []  #: for the audit log, of calls that change no state
        self.removers: dict[str, Future[None]] = {}  #: the leader's work on each removal of a volume
        self.follower: Any = None  #: the leader's `BranchFollower`, if the test runs one
        self.term = 3
        self.leader = MANAGER  #: as the manager says, empty for none; it serves all requests even so
        self.seconds_a_write = 30.0  #: how far the leader's clock advances with each write
        self.members = {MANAGER: MemberStatus(MANAGER, "10.0.0.1:2378", voter=True, reachable=True)}
        on_loop(self._begin)

    def _begin(self) -> None:
        self.core = _Core()
        cluster = stores.cluster()
        cluster.id = "cluster"
        cluster.root_ca.certificate_pem, cluster.root_ca.key_pem = CA.certificate_pem, CA.key_pem
        cluster.root_ca.join_tokens.worker = str(make_token(CA.certificate_pem, new_secret()))
        cluster.root_ca.join_tokens.manager = str(make_token(CA.certificate_pem, new_secret()))
        self.core.put(cluster)
        sessions = Sessions(time.monotonic)
        sessions.begin(self.term)
        self.nodes = LoggingNodes()
        served = handlers_of(
            self, sessions, Reports(self), self.nodes, self._record, self._ask_for_caller, self._running
        )
        self.door = door_to({path: self._observed(handler) for path, handler in served.items()})
        self.add_node(MANAGER, role=NodeRole.NODE_ROLE_MANAGER)

    def _running(self, follow_id: str) -> Any:
        return self.follower and self.follower.running_attempt(follow_id)

    async def _record(self, records: list[bytes]) -> None:
        self.use_records += records

    async def _ask_for_caller(self, method: str, request: Message) -> bytes:
        return await asyncio.create_task(self.door.handle(caller(), method, request.SerializeToString()))

    def _observed(self, handler: Callable[[Any], Any]) -> Callable[[Any], Any]:
        """A servicer's method with what a test wants to see of it, and to happen in it."""

        def begin(request: Any) -> None:
            self.requests.append(copy_of(request) if isinstance(request, Message) else request)
            if self.fails_next:
                raise self.fails_next.pop(0)

        async def answer(request: Any) -> Message:
            begin(request)
            while isinstance(request, WaitServicesRequest) and self.when_watched:
                self.when_watched.pop(0)()
            response: Message = await handler(request)
            if self.loses_next:
                raise self.loses_next.pop(0)
            return response

        async def stream(request: Any) -> AsyncIterator[Message]:
            begin(request)
            async with aclosing(handler(request)) as messages:
                if (first := await anext(messages, None)) is not None:
                    yield first
                if self.breaks_next:
                    raise self.breaks_next.pop(0)
                while isinstance(request, WatchRequest | ReadEventsRequest) and self.when_watched:
                    self.when_watched.pop(0)()
                async for message in messages:
                    if self.breaks_open:
                        raise self.breaks_open.pop(0)
                    yield message

        return stream if inspect.isasyncgenfunction(handler) else answer

    # For tests

    def add_node(self, hostname: str, *, role: "NodeRole.ValueType" = NodeRole.NODE_ROLE_WORKER) -> Node:
        """A ready node, on which tasks run."""

        def add() -> Node:
            self.core.add_node(hostname)
            node = copy_of(self.core.snapshot.nodes[hostname])
            node.role = node.spec.role = role
            node.description.engine.version = "28.5.2"
            self.core.put(node)
            self.core.run()
            return copy_of(self.core.snapshot.nodes[hostname])

        return on_loop(add)

    def lose_node(self, name: str) -> None:
        """The node is silent for so long that it is down."""
        on_loop(self.core.lose, name)
        self.run()

    def freeze_node(self, name: str, *, frozen: bool = True) -> None:
        """The node's engine hangs: its tasks stay in the state they are in."""
        on_loop(setattr, self.core.workers[name], "hangs", frozen)
        self.run()

    def end_image(self, image: str, state: "TaskState.ValueType") -> None:
        """From now on, containers of the image end in this state right after their start."""
        on_loop(lambda: [worker.broken_images.update({image: state}) for worker in self.core.workers.values()])

    def hang_image(self, image: str) -> None:
        """From now on, containers of the image start and never get healthy."""
        on_loop(lambda: [worker.stuck.add(image) for worker in self.core.workers.values()])

    def allow_privileged(self) -> None:
        """Change the cluster's settings."""
        changed = copy_of(self.cluster)
        changed.spec.policy = PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED
        self.put(changed)

    def put(self, *objects: Stored) -> None:
        """Store new or changed objects, whatever the planner thinks of them."""
        on_loop(self.core.put, *objects)

    def get(self, kind: Kind[O], name: str) -> O:
        """A copy of an object, by id or name."""
        return copy_of(find(self.snapshot, kind, name))

    def service(self, name: str) -> Service:
        """A copy of a service."""
        return self.get(SERVICE, name)

    def node(self, name: str) -> Node:
        """A copy of a node."""
        return self.get(NODE, name)

    @property
    def cluster(self) -> Cluster:
        """The cluster's settings and keys."""
        assert self.snapshot.cluster is not None
        return self.snapshot.cluster

    def tasks(self, name: str) -> list[Task]:
        """Copies of a service's tasks, by slot, the newest last."""
        found = self.snapshot.tasks_of_service(self.service(name).id).values()
        return [copy_of(task) for task in sorted(found, key=lambda task: (task.slot, task.meta.version.index))]

    def running(self, name: str) -> list[Task]:
        """Copies of a service's tasks that should run, and do."""
        return [
            task for task in self.tasks(name) if is_wanted(task) and task.status.state == TaskState.TASK_STATE_RUNNING
        ]

    def run(self, seconds: float = 0.0) -> None:
        """Let the leader and the workers act, for so many seconds of their clock."""
        on_loop(self.core.run, seconds)

    # For the servicers

    @property
    def clock(self) -> ClusterClock:
        return ClusterClock(lambda: self.core.now_ns, lambda: self.core.now_ns)

    @property
    def snapshot(self) -> Snapshot:
        return self.core.snapshot

    @property
    def raft(self) -> RaftView:
        index = self.snapshot.index
        return RaftView(MANAGER, self.leader, self.leader == MANAGER, self.term, index, index, self.members)

    async def read(self) -> Snapshot:
        return self.snapshot

    async def catch_up(self) -> Snapshot:
        return self.snapshot

    async def propose(self, change_set: ChangeSet, term: int | None = None) -> Outcome:
        change_set.proposed_at.CopyFrom(self.core.now)
        change_set.schema_version = max(change_set.schema_version, schema_of(self.snapshot.cluster))
        outcome = self.core.submit(change_set)
        self.core.run(self.seconds_a_write)
        for volume in self.snapshot.volumes.values():
            if volume.removal.id and volume.removal.id not in self.removers:
                self.removers[volume.removal.id] = in_background(
                    VolumeRemover(self, self.nodes, self.term, volume).run()
                )
        return outcome

    def subscribe(self, *topics: Topic, inputs: Inputs | None = None) -> AbstractAsyncContextManager[Subscription]:
        return self.core.ring.subscribe(*topics, inputs=inputs)

    def follow(
        self, after: int, idle_s: float | None = None, about: Iterable[Topic] = ()
    ) -> AsyncIterator[Sequence[Batch]]:
        return self.core.ring.follow(after, idle_s, about)

    def recent(self, within_s: float) -> Sequence[Batch]:
        return self.core.ring.since(0)

    def object_at(self, kind: int, object_id: str, version: int) -> Stored | None:
        return self.core.ring.object_at(kind, object_id, version)


class Server:
    """A manager of the cluster at an address: `unix:/path`, or `host:port` with credentials."""

    def __init__(
        self,
        cluster: ServedCluster,
        address: str,
        credentials: grpc.ServerCredentials | None = None,
        authenticate: Authenticate = local_admin,
        trusted_ca: Callable[[], str] = str,
    ) -> None:
        self._server = on_loop(lambda: grpc.aio.server(options=[("grpc.so_reuseport", 0)]))
        Gate(cluster.door, checking_versions(authenticate, cluster), trusted_ca).add_to(self._server)
        if credentials is None:
            self._server.add_insecure_port(address)
        else:
            self._server.add_secure_port(address, credentials)
        in_background(self._server.start()).result(_TIMEOUT_S)

    def stop(self) -> None:
        """Stop at once; calls under way break."""
        in_background(self._server.stop(None)).result(_TIMEOUT_S)
