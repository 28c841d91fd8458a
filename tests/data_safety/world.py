"""The manager's real core and three machines, with messages that arrive in a random order."""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

from swarm_api.objects_pb2 import Node, NodeDescription, Task
from swarm_manager.core.orchestrate.slots.disconnects import presume_stopped
from swarm_manager.core.state.node_names import name_node
from swarm_manager.core.state.status import node_left, node_seen
from swarm_manager.core.state.times import SECOND_NS, ns

from tests.data_safety.host import Host, Move, Process
from tests.data_safety.oracle import Oracle, check_alone, require
from tests.unit.core.simulated import FakeWorker, SimulatedCluster
from tests.unit.manager import stores

HOSTS = ("n1", "n2", "n3")
_MAX_MOVES = 5000
_PATIENCE_NS = 600 * SECOND_NS  # timers that are further away, such as that for orphans, need `sleep`
_EARLY_EXITS = 0.02  # stops are slow: most of them end only when nothing else can happen


class World(SimulatedCluster):
    """Its `workers` only collect what the leader sends; the `hosts` act on it."""

    def __init__(self) -> None:
        super().__init__()
        settings = stores.cluster()
        settings.id = "cluster"
        self.put(settings)
        self.random = Random(0)
        self.oracle = Oracle(HOSTS)
        self.hosts = {name: self.new_host(name) for name in HOSTS}
        self.leader_work: Callable[[], Iterator[Move]] = lambda: iter(())
        self._sent: dict[str, list[Task]] = {}
        self.unheard_s: Counter[str] = Counter()  # by the present leader, for each node
        self._dispatched = -1
        for host in self.hosts.values():
            self.join(host)

    # Machines

    def new_host(self, name: str) -> Host:
        return Host(name, self._check_start)

    def _check_start(self, host: Host, process: Process) -> None:
        self.oracle.check_start(host, process)
        check_alone(process.task, (other for other in self.hosts.values() if other is not host))

    def is_connected(self, host: Host) -> bool:
        return not host.is_cut and host.node_id in self.snapshot.nodes

    def host_of(self, node_id: str) -> Host | None:
        """Return the node's machine, if the leader can reach it."""
        return next((h for h in self.hosts.values() if h.node_id == node_id and self.is_connected(h)), None)

    def join(self, host: Host) -> None:
        self.now_ns += SECOND_NS
        node = Node(id=f"id{len(self.workers):02d}{host.name}")
        renamed = name_node(self.snapshot, node, host.name, self.now)
        self.put(*filter(None, [renamed]), node)
        host.node_id, host.is_cut = node.id, False
        host.start_daemon({})
        self.open_session(host)

    def leave(self, host: Host, *, stops_tasks: bool) -> None:
        if stops_tasks:
            host.remove_tasks()
        if self.is_connected(host):
            self._send_reports(host)
            self.commit(node_left(self.snapshot, host.node_id, self.now))
        self.cut_off.add(host.node_id)
        host.node_id = ""
        host.start_daemon({})

    def open_session(self, host: Host) -> None:
        if not self.is_connected(host):
            return
        host.measure_silence(0)
        del self.unheard_s[host.node_id]
        host.inbox.clear()
        self._sent.pop(host.node_id, None)
        self.cut_off.discard(host.node_id)
        description = NodeDescription(hostname=host.name)
        self.commit(node_seen(self.snapshot, host.node_id, description, f"192.168.0.{host.name[1]}", self.now))
        worker = self.workers[host.node_id] = FakeWorker(host.node_id)
        assert self._view is not None
        worker.take(self._view.for_node(host.node_id), self._view.differences)

    # Time

    def prolong_silences(self, seconds: int) -> None:
        """Let time pass for the nodes that are out of reach. Their engines finish only the starts that they began."""
        for host in self.hosts.values():
            if not self.is_connected(host):
                host.finish_starts()
                host.measure_silence(host.silence_s + seconds)
        self.unheard_s.update(
            {node_id: seconds for node_id in self.snapshot.tasks_by_node if not self.host_of(node_id)}
        )
        if changes := presume_stopped(self.snapshot, self.unheard_s.__getitem__, self.now):
            self.commit(changes)

    def advance(self, moves: int) -> bool:
        """Let so many things happen. Return whether all is quiet before that."""
        for _ in range(moves):
            possible = list(self._moves())
            if not possible or self.random.random() < _EARLY_EXITS:
                possible = [move for host in self.hosts.values() for move in host.exits()] or possible
            timer = self._timers.next_at()
            if possible:
                self.now_ns += SECOND_NS // 1000
                self.random.choice(possible)()
            elif timer is not None and ns(timer) < self.now_ns + _PATIENCE_NS:
                self.now_ns = ns(timer)
            else:
                return True
        return False

    def settle(self) -> None:
        require(self.advance(_MAX_MOVES), "convergence", "the cluster does not come to rest")
        self.plan_until_done()

    def _moves(self) -> Iterator[Move]:
        if self._dirty or self._is_new_leader or self._timers.due(self.now):
            yield self.plan
        yield from self.leader_work()
        self._dispatch()
        for host in self.hosts.values():
            yield from host.moves()
            if self.is_connected(host) and host.inbox:
                yield lambda host=host: host.assign(host.inbox.popleft())
            if self.is_connected(host) and host.reports:
                yield partial(self._send_reports, host)

    def _dispatch(self) -> None:
        if self._dispatched == self.snapshot.index:
            return
        self._dispatched = self.snapshot.index
        for host in filter(self.is_connected, self.hosts.values()):
            tasks = self.workers[host.node_id].tasks()
            if tasks != self._sent.get(host.node_id):
                self._sent[host.node_id] = tasks
                host.files = frozenset(self.workers[host.node_id].assignments)
                host.inbox.append({task.id: task for task in tasks})
                self.oracle.note_assigned(host, tasks)

    def _send_reports(self, host: Host) -> None:
        reports = host.reports.batch(len(host.reports))
        host.reports.acknowledge(reports)
        self._report(host.node_id, reports)
