"""A cluster with the checker at work, on which faults are played one after the other.

    web_web      replicated, with a published port: the service that is asked all the time, also by its own containers
    web_client   one on every node, which asks
    web_echo     on the second host: holds idle connections from the first one

Faults spare the machines of these two hosts, but not their managers.
"""

from __future__ import annotations

import contextlib
import json
import random
import resource
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from math import inf
from typing import NamedTuple, Self

from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import NoManagerError
from swarm_api.defaults import NODE_DOWN_AFTER_S

from testbed.cluster import Testbed
from testbed.errors import NotReached
from testbed.host import Host
from testbed.process import ProcessRef
from testbed.swarm import Document, Swarm
from tests.network_faults import kernel
from tests.network_faults.containers import LISTENS, Container, Containers
from tests.network_faults.judge import Change, Mistake, Outage, Route, Sample, Verdict, Way, judge, unreached
from tests.network_faults.probes import TIMEOUT_S, Asker, Probe, Probes, ends_of, result_of, socket_in

IMAGES = ("busybox:local", "tools:local")
WEB, CLIENT, ECHO = "web_web", "web_client", "web_echo"
NEW_CLIENT = "new_client"  # asks as well, while a fault has it
WEB_PORT, ECHO_PORT, OTHER_PORT = 8180, 8107, 8181
NETWORK = "checked"
_SETTLE_TIMEOUT_S = 120
_POLL_INTERVAL_S = 0.25


@dataclass(frozen=True)
class Form:
    """How hard the cluster is tried."""

    bounds_s: Mapping[Change, float]
    connect_s: float  # see `Asker`
    node_down_after_s: float
    hold_s: float  # for how long all must stay right once it is
    changing: int  # endpoints that change while a leader is killed
    crashes: int  # of the task that is alone in its network


# A busy machine keeps no bound. What no change explains is wrong all the same, and so is what does not become right.
SHORT = Form(dict.fromkeys(Change, _SETTLE_TIMEOUT_S), TIMEOUT_S, 8, hold_s=0.5, changing=6, crashes=4)
LONG = Form(
    {
        Change.STARTED: 2,
        Change.DRAINING: 10,
        Change.KILLED: 0.5,
        Change.UNHEALTHY: 2,
        Change.NODE_LOST: 4,
        Change.LEADER_LOST: 10,
        Change.NODE_BACK: 10,
        Change.WORKER_BACK: 5,
        Change.ENGINE_HANGS: 4,  # the worker waits 2 s for it, between a repair and the change itself
        Change.FLUSHED: 2,
        Change.TUNNELS: 30,
    },
    connect_s=0.9,
    node_down_after_s=NODE_DOWN_AFTER_S,
    hold_s=3,
    changing=50,
    crashes=6,  # the delay doubles with each
)


class Watched(NamedTuple):
    """A service that is asked: by the containers of the services `clients`, and on its port by the nodes."""

    service: str
    port: int
    clients: Collection[str] = (CLIENT,)


def server(deploy: Document, port: int = 0, **more: object) -> Document:
    """A service of a compose file whose containers answer with their names."""
    return {
        "image": "tools:local",
        "command": ["nginx", "-g", "daemon off; master_process off;"],
        "ports": [f"{port}:80"] if port else [],
        "deploy": {"restart_policy": {"delay": "1s"}, **deploy},
        **more,
    }


def on(host: Host) -> Document:
    """The part of `deploy` that keeps a service on one host."""
    return {"placement": {"constraints": [f"node.hostname == {host.name}"]}}


def init_of(host: Host) -> ProcessRef:
    init = host.init()
    assert init is not None, f"{host.name} is powered off"
    return init


def echo(connection: socket.socket, message: bytes) -> None:
    """A message to `web_echo` comes back."""
    connection.sendall(message)
    with connection.makefile("rb") as stream:
        assert stream.read(len(message)) == message, f"the connection to {connection.getpeername()} was closed"


class Stage:
    """From `with` on the services run and are asked. What does not hold raises AssertionError or NotReached."""

    def __init__(self, testbed: Testbed, swarm: Swarm, form: Form, seed: int = 1) -> None:
        self.testbed, self.swarm, self.form = testbed, swarm, form
        self.random = random.Random(seed)
        self.victims = swarm.hosts[2:]  # the first two may be named for faults that spare the idle connections
        self.containers = Containers()
        self.probes = Probes(self._due)
        self.replicas: dict[str, int] = {}  # how many containers of each service must serve
        self._watched: Sequence[Watched] = ()
        self._present = {host: init_of(host) for host in swarm.hosts}
        self._outages: list[Outage] = []
        self._open_outages: list[Outage] = []
        self._threads: list[Future[None]] = []
        self._idle: list[socket.socket] = []
        self._exit = contextlib.ExitStack()

    def __enter__(self) -> Self:
        most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]  # requests to a lost node pile up
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        with contextlib.ExitStack() as stack:
            manager = f"unix:/proc/{init_of(self.swarm.hosts[0]).pid}/root/run/raftswarm/manager.sock"
            self.client = stack.enter_context(Client(Access((Endpoint(manager),))))
            self._set_node_down_after(self.form.node_down_after_s)
            stack.callback(self.containers.close)
            pool, stopped = stack.enter_context(ThreadPoolExecutor(len(self.swarm.hosts) + 2)), threading.Event()
            stack.callback(stopped.set)
            self._threads = [pool.submit(self.containers.find, host, stopped) for host in self.swarm.hosts]
            self._threads += [pool.submit(self.containers.follow, stopped), pool.submit(self.probes.run, stopped)]
            self._deploy_web()
            self._idle = stack.enter_context(self.echo_connections(self.swarm.hosts[0]))
            self.use_idle_connections()
            self._exit = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._exit.close()

    def play(self, fault: Callable[[Stage], None]) -> Verdict:
        """Play a fault until all is right again, and judge every answer since the last one."""
        began = time.monotonic()
        fault(self)
        self.settle()
        now = time.monotonic()
        self.wait(lambda: [] if self.probes.are_done(0, now) else ["requests are open"])
        samples = self.probes.samples[:]
        del self.probes.samples[: len(samples)]
        outages, self._outages = self._outages, []
        began = min(began, *(sample.sent for sample in samples))
        return judge(samples, self.containers.lives(began), outages, self.form.bounds_s)

    def violations_so_far(self, samples: Sequence[Sample], since: float) -> list[Mistake]:
        """Judge samples in the middle of a fault that began at `since`. What happens next may still excuse them."""
        outages = [*self._open_outages, *self._outages]
        return judge(samples, self.containers.lives(since), outages, self.form.bounds_s).violations

    def use_idle_connections(self) -> None:
        """The connections by virtual IP and published port that were opened at the start still work."""
        for connection in self._idle:
            ends = ends_of(connection)
            try:
                echo(connection, b"?")
            except (AssertionError, OSError) as error:
                raise AssertionError(f"the idle connection {ends} is lost: {error}") from error

    # -- for faults

    def victim(self) -> Host:
        """One of `victims`, with a container of `web_web`."""
        host = self.random.choice(self.victims)
        if not self.containers.serving(WEB, host.name):  # tasks do not return to a node that was lost
            self.scale(WEB, self.replicas[WEB] + len(self.swarm.hosts) - 2)
            self.settle()
            self.scale(WEB, len(self.swarm.hosts))
            self.settle()
        assert self.containers.serving(WEB, host.name), f"no task of {WEB} came to {host.name}"
        return host

    def scale(self, service: str, replicas: int) -> None:
        self.swarm.cli("service", "scale", "--detach", f"{service}={replicas}")
        self.replicas[service] = replicas

    def asker(self, container: Container) -> Asker:
        return Asker(container.process, self.form.connect_s, container.resolver)

    @contextlib.contextmanager
    def echo_connections(self, host: Host) -> Iterator[list[socket.socket]]:
        """Connections to `web_echo` through a host: by virtual IP from its client, and by its published port."""
        (client,) = self.containers.serving(CLIENT, host.name)
        (virtual_ip,) = result_of(self.asker(client).look_up(ECHO))
        outside = init_of(self.swarm.hosts[1])
        with socket_in(client.process, socket.SOCK_STREAM) as by_vip, socket_in(outside, socket.SOCK_STREAM) as by_port:
            for connection, target in ((by_vip, (virtual_ip, 80)), (by_port, (host.address, ECHO_PORT))):
                connection.settimeout(3 * TIMEOUT_S)
                connection.connect(target)
            yield [by_vip, by_port]

    @contextlib.contextmanager
    def stack(self, name: str, services: Document, network: Document | None = None) -> Iterator[None]:
        """Have another stack meanwhile; in the network of `web`, unless it has its own."""
        self._deploy(name, services, {"name": NETWORK, "external": True} if network is None else network)
        try:
            yield
        finally:
            self.swarm.cli("stack", "rm", name)
            self.replicas |= {f"{name}_{service}": 0 for service in services}

    @contextlib.contextmanager
    def watching(self, watched: Watched) -> Iterator[None]:
        """Have one more service asked meanwhile, from when all nodes know it until it has no container left."""
        self.settle()
        before, self._watched = self._watched, (*self._watched, watched)
        try:
            yield
            self.scale(watched.service, 0)
            self.settle()
        finally:
            self._watched = before

    @contextlib.contextmanager
    def outage(self, change: Change, hosts: Collection[str] = (), services: Collection[str] = ()) -> Iterator[None]:
        """Excuse what happens meanwhile, and within the change's bound afterwards."""
        begun = Outage(change, time.monotonic(), inf, hosts, services)
        self._open_outages.append(begun)
        try:
            yield
        finally:
            self._outages.append(Outage(change, begun.since, time.monotonic(), hosts, services))
            self._open_outages.remove(begun)

    @contextlib.contextmanager
    def without(self, host: Host) -> Iterator[None]:
        """The host is lost meanwhile: its containers serve no more, and it neither asks nor is asked."""
        change = Change.LEADER_LOST if self.swarm.leader() is host else Change.NODE_LOST
        with self.outage(Change.NODE_BACK, [host.name]):
            self._present = {other: init for other, init in self._present.items() if other is not host}
            self.replicas[CLIENT] -= 1
            (client,) = self.containers.serving(CLIENT, host.name)
            for container in self.containers.serving(host=host.name):
                container.end(change)
            try:
                yield
            finally:
                self.replicas[CLIENT] += 1
                client.resume()  # a node that returns keeps the tasks of global services
                self._present = {**self._present, host: init_of(host)}

    @contextlib.contextmanager
    def keeping_silent_nodes(self) -> Iterator[None]:
        """No node is declared down meanwhile."""
        self._set_node_down_after(_SETTLE_TIMEOUT_S)
        try:
            yield
        finally:
            self._set_node_down_after(self.form.node_down_after_s)

    # -- checking

    def settle(self) -> None:
        """Wait until containers, kernels and answers are right; then the answers must stay so."""
        self.wait(lambda: self.wrong_counts() or self.wrong_in_kernels() or self.wrong_answers(0))
        self.hold(self.form.hold_s)

    def hold(self, seconds: float) -> None:
        """Every answer is right for so long."""
        wrong = self.wrong_answers(seconds)
        assert not wrong, f"answers were right, and {len(wrong)} are wrong again:\n" + "\n".join(wrong[:10])

    def wait(self, wrong: Callable[[], Sequence[str]]) -> None:
        """Wait until nothing is wrong."""
        deadline = time.monotonic() + _SETTLE_TIMEOUT_S
        while found := wrong():
            for thread in self._threads:
                assert not thread.done(), thread.result()
            if time.monotonic() > deadline:
                raise NotReached(f"still wrong after {_SETTLE_TIMEOUT_S} s:\n" + "\n".join(found[:10]))
            time.sleep(_POLL_INTERVAL_S)

    def wrong_counts(self) -> list[str]:
        counts = Counter(container.life.service for container in self.containers.serving())
        return [f"{counts[name]} of {name} serve, not {n}" for name, n in self.replicas.items() if counts[name] != n]

    def wrong_in_kernels(self) -> list[str]:
        try:
            state = kernel.State.read(self.client)
        except NoManagerError as error:
            return [str(error)]
        return [difference for host in self._present for difference in kernel.differences(state, host)]

    def wrong_answers(self, seconds: float) -> list[str]:
        """Watch for so long, and until each route had its turn at every container; here nothing is excused."""
        first, since = len(self.probes.samples), time.monotonic()
        routes = [Route(h.name, way, w.service) for h in self._present for way in Way for w in self._watched]
        missed: dict[Route, set[str]] = {}

        def waiting_routes() -> list[str]:
            nonlocal missed
            samples = [sample for sample in self.probes.samples[first:] if sample.sent >= since]
            missed = unreached(samples, self.containers.lives(since), routes)
            asked = Counter(sample.route for sample in samples)
            turns = {route: 4 * self.replicas[route.service] + 40 if route in missed else 1 for route in routes}
            return [f"{route} is hardly asked" for route in routes if asked[route] < turns[route]]

        time.sleep(seconds)
        self.wait(waiting_routes)
        until = time.monotonic()
        self.wait(lambda: [] if self.probes.are_done(since, until) else ["requests are open"])
        samples = [sample for sample in self.probes.samples[first:] if since <= sample.sent <= until]
        return [
            *map(str, judge(samples, self.containers.lives(since), (), {}).violations),
            *(f"{r.node}'s {r.way} never leads to {sorted(names)} of {r.service}" for r, names in missed.items()),
        ]

    # -- inside

    def _set_node_down_after(self, seconds: float) -> None:
        self.client.edit_cluster(lambda spec: spec.node_down_after.FromSeconds(int(seconds)))

    def _due(self) -> Iterator[Probe]:
        """One round. Names and nodes are drawn without the seed, which is for the faults."""
        present, serving = self._present, self.containers.serving()
        for service, port, clients in self._watched:
            stack, _, short = service.partition("_")
            askers = [(host.name, "", Asker(init, self.form.connect_s)) for host, init in present.items()]
            askers += [(c.life.host, c.life.name, self.asker(c)) for c in serving if c.life.service in clients]
            for host, client, asker in askers:
                if client:
                    name = random.choice((service, short, f"{short}.{stack}"))
                    yield Probe(Route(host, Way.DNS, service), host, client, asker.look_up(f"tasks.{name}"))
                if client and random.random() < 0.75:
                    yield Probe(Route(host, Way.VIP, service), host, client, asker.request_by_name(name))
                else:
                    node = random.choice(list(present))
                    yield Probe(Route(node.name, Way.MESH, service), host, client, asker.request(node.address, port))

    def _deploy(self, name: str, services: Document, network: Document) -> None:
        file = self.testbed.layout.folder / f"{name}.json"
        file.write_text(json.dumps({"services": services, "networks": {"default": network}}))
        self.swarm.cli("stack", "deploy", "--detach", "-c", file, name)
        for short, service in services.items():
            self.replicas[f"{name}_{short}"] = service["deploy"].get("replicas", len(self.swarm.hosts))

    def _deploy_web(self) -> None:
        command = ["sh", "-c", f"touch {LISTENS} && exec busybox nc -ll -p 80 -e cat"]
        services = {
            "web": server({"replicas": len(self.swarm.hosts), "update_config": {"monitor": "1s"}}, WEB_PORT),
            "client": server({"mode": "global"}),
            "echo": server({"replicas": 1, **on(self.swarm.hosts[1])}, ECHO_PORT, command=command, init=True),
        }
        self._deploy("web", services, {"name": NETWORK, "ipam": {"config": [{"subnet": "10.90.0.0/22"}]}})
        self.wait(self.wrong_counts)
        self._watched = (Watched(WEB, WEB_PORT, (CLIENT, WEB, NEW_CLIENT)),)
        self.play(lambda _: None)
