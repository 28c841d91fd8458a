"""A world whose programs have no health checks, and a visitor who knows only assignments and sockets."""

from functools import partial
from typing import NamedTuple

from swarm_api import objects_pb2
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_worker.core import effects, events

from tests.data_safety.oracle import require
from tests.data_safety.release_world import ReleaseHost, ReleaseWorld, release_of, role_of

_NEVER = 10**6
_MAX_MOVES = 5000
_LEADER_DEATHS = 0.03  # of all plans
NO_ANSWER = "no answer"


class Program(NamedTuple):
    listens_after_s: int = 0
    ends_after_s: int = _NEVER
    exit_code: int = 1


_PROGRAMS = {
    "slow": Program(listens_after_s=20),
    "deaf": Program(listens_after_s=_NEVER),
    "dies-early": Program(ends_after_s=2),
    "dies-late": Program(listens_after_s=_NEVER, ends_after_s=30),
    "quits": Program(listens_after_s=_NEVER, ends_after_s=1, exit_code=0),
}


class PlainHost(ReleaseHost):
    def __init__(self, name, on_start, world):
        self._world = world
        self._started_ns = {}
        self.ports = {}  # by task id, once its program listens
        super().__init__(name, on_start, world.migrated)

    def ready_networks(self):
        return frozenset(key.removeprefix("network/") for key in self.files if key.startswith("network/"))

    def agenda(self):
        """Yield what the programs are going to do, each with its time."""
        for process in self.running():
            if role_of(process.task) != "web":
                continue
            program = self._program_of(process)
            started_ns = self._started_ns.setdefault(process.task.id, self._world.now_ns)
            if process.task.id not in self.ports:
                yield started_ns + program.listens_after_s * SECOND_NS, partial(self._listen, process)
            yield started_ns + program.ends_after_s * SECOND_NS, partial(self.end, process, program.exit_code)

    def moves(self):
        yield from super().moves()
        yield from (move for at_ns, move in self.agenda() if at_ns <= self._world.now_ns)

    def _program_of(self, process):
        return _PROGRAMS.get(release_of(process.task).partition("-")[2], Program())

    def _listen(self, process):
        port = self.ports[process.task.id] = int(process.task.spec.container.args[0])
        sockets = self._sockets(process, port)
        self._answers.append(events.PortsFound(process.task.id, objects_pb2.ImagePort(), sockets))

    def _sockets(self, _process, port):
        return objects_pb2.Sockets(decide=True, ports=[port], reached_ports=[port])

    def _answer(self, call):
        match call:
            case effects.Prepare(task) if role_of(task) == "web" and release_of(task).endswith("missing"):
                return events.StepRefused(task.id, events.Step.PREPARE, "manifest unknown")
        return super()._answer(call)


class PlainWorld(ReleaseWorld):
    def new_host(self, name):
        return PlainHost(name, self._check_start, self)

    def plan(self):
        if self.random.random() >= _LEADER_DEATHS:
            return super().plan()
        self.plan_and_die(self.random.randrange(4))
        return True

    def moments(self, seconds):
        """Let the time pass, and yield whenever all that was due has happened."""
        until_ns = self.now_ns + seconds * SECOND_NS
        while self.now_ns < until_ns:
            self._come_to_rest()
            yield
            times_ns = [at_ns for host in self.hosts.values() for at_ns, _ in host.agenda()]
            if (timer := self._timers.next_at()) is not None:
                times_ns.append(ns(timer))
            self.now_ns = max(self.now_ns, min(until_ns, self.now_ns + 10 * SECOND_NS, *times_ns))
        self._come_to_rest()

    def wait(self, seconds):
        for _ in self.moments(seconds):
            pass

    def _come_to_rest(self):
        for _ in range(_MAX_MOVES):
            if self._is_idle():
                return
            self.advance(1)
        require(False, "convergence", "the cluster does not come to rest")

    # What visitors get: the releases that answer, and NO_ANSWER if a request can fail

    def by_route(self, host_name):
        routes = [sent for sent in self._sent_items("route") if host_name in sent.route.hosts and not sent.closed]
        return self._answers_of(
            (task_id, sent.ports.get(task_id, sent.route.port))
            for sent in routes
            for task_id in self._targets("ingress", [sent.service_id, *sent.shared_with])
        )

    def by_port(self, published):
        ports = [sent for sent in self._sent_items("port") if sent.port.published_port == published]
        return self._answers_of(
            (task_id, sent.task_ports.get(task_id, sent.port.target_port))
            for sent in ports
            for task_id in self._targets("ingress", [sent.service_id, *sent.shared_with])
        )

    def by_name(self, network, name, port):
        in_network = (sent for sent in self._sent_items("service") if sent.network_id in self._ids_of(network))
        service_ids = [sent.service_id for sent in in_network if name in sent.aliases]
        return self._answers_of((task_id, port) for task_id in self._targets(network, service_ids))

    def _sent_items(self, kind):
        items = (item for worker in self.workers.values() for item in worker.assignments.values())
        return [getattr(item, kind) for item in items if item.HasField(kind)]

    def _ids_of(self, network):
        return {known.id for known in self.snapshot.networks.values() if known.spec.annotations.name == network}

    def _targets(self, network, service_ids):
        network_ids = self._ids_of(network)
        serving = (sent for sent in self._sent_items("endpoint") if sent.serving and sent.network_id in network_ids)
        return {sent.task_id for sent in serving if sent.service_id in service_ids}

    def _answers_of(self, targets):
        listening = {
            (process.task.id, host.ports.get(process.task.id)): release_of(process.task)
            for host in self.hosts.values()
            for process in host.running()
        }
        return {listening.get((task_id, port), NO_ANSWER) for task_id, port in targets if port} or {NO_ANSWER}
