"""The faults. Each begins with a cluster at rest, says what it excuses, and undoes what it did."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import struct
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import permutations
from pathlib import Path

from swarm_api.defaults import MAX_START_DELAY_S
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING
from swarm_worker.core.plan import DRAIN_S

from testbed import engine_versions
from testbed.host import Host
from tests.network_faults import handshake
from tests.network_faults.containers import Container
from tests.network_faults.judge import Change
from tests.network_faults.probes import Asker, query, result_of, socket_in
from tests.network_faults.stage import CLIENT, NEW_CLIENT, OTHER_PORT, WEB, Stage, Watched, echo, init_of, on, server

NEWEST_ENGINE = "28"
_FLOOD_PACKETS_A_SECOND = 5000
_CLOCK_STEP_S = 50 * 60  # certificates allow for an hour
_SESSION_S = 180  # WireGuard uses the keys of a handshake no longer
_MANY = 200
_STARTS_AT_ONCE, _STOPS_AT_ONCE = 4, 8  # all hosts share one machine's processors: see docs/internals/testing.md

# Containers


def kill(stage: Stage) -> None:
    """kill -9 of an endpoint."""
    _kill(stage, WEB)


def unseen_kill(stage: Stage) -> None:
    """kill -9 of an endpoint whose engine hangs, and so tells no one."""
    host = stage.victim()
    container = stage.containers.serving(WEB, host.name)[0]
    with stage.outage(Change.ENGINE_HANGS, [host.name]), host.engine.frozen():
        container.end(Change.KILLED)
        container.process.kill()
        stage.wait(lambda: stage.wrong_answers(0))


def _kill(stage: Stage, service: str) -> None:
    container = stage.random.choice(stage.containers.serving(service))
    container.end(Change.KILLED)
    container.process.kill()


def health(stage: Stage) -> None:
    """A container listens and is not healthy yet; it becomes healthy, and then unhealthy."""
    host, service = stage.victim(), "ill_ill"
    check = {"test": "test -e /well", "interval": "500ms", "timeout": "30s", "retries": 1, "start_period": "5m"}
    services = {"ill": server({"replicas": 0, **on(host)}, OTHER_PORT, healthcheck=check)}
    with stage.stack("ill", services), stage.watching(Watched(service, OTHER_PORT)):
        stage.scale(service, 1)
        running = partial(host.engine.containers, label=f"swarm.service.name={service}")
        stage.swarm.wait(lambda: bool(running()), "its start", 60)
        stage.hold(2 * stage.form.hold_s)
        host.run(["docker", "exec", running()[0]["Id"], "touch", "/well"])
        stage.settle()
        (container,) = stage.containers.serving(service)
        container.end(Change.UNHEALTHY)
        Path(f"/proc/{container.process.pid}/root/well").unlink()
        stage.wait(lambda: stage.wrong_answers(0))


def update(stage: Stage) -> None:
    """A rolling restart."""
    stage.swarm.cli("service", "update", "--force", WEB)


def crash_loop(stage: Stage) -> None:
    """The only task of a network on its node ends at once, again and again: its network never fails it."""
    service = server({"replicas": 1, **on(stage.victim())}, image="busybox:local", command=["sh", "-c", "exit 1"])
    ended: dict[str, Task] = {}

    def has_crashed_enough() -> bool:
        tasks = stage.client.tasks.list(service="race_race")
        ended.update((task.id, task) for task in tasks if task.status.state > TASK_STATE_RUNNING)
        return len(ended) >= stage.form.crashes

    with stage.stack("race", {"race": service}, network={}):
        stage.swarm.wait(has_crashed_enough, f"{stage.form.crashes} crashes", 30 * stage.form.crashes)
    others = [task.status.err for task in ended.values() if task.status.container.exit_code != 1]
    assert not others, f"tasks ended for other reasons than their own: {others}"


# Nodes


def cut(stage: Stage) -> None:
    """A node's cable is pulled until its tasks run elsewhere."""
    host = stage.victim()
    set_port = partial(stage.testbed.switch.set_port, host.name)
    _lose(stage, host, partial(set_port, up=False), partial(set_port, up=True))


def power(stage: Stage) -> None:
    """A node is powered off until its tasks run elsewhere."""
    host = stage.victim()
    _lose(stage, host, host.power_off, partial(stage.testbed.power_on, host))


def freeze(stage: Stage) -> None:
    """A node's processes stand still until its tasks run elsewhere; its kernel still accepts connections."""
    host = stage.victim()
    _lose(stage, host, host.cgroup.freeze, host.cgroup.thaw)


def _lose(stage: Stage, host: Host, begin: Callable[[], None], end: Callable[[], None]) -> None:
    with stage.without(host):
        try:
            begin()
            stage.settle()
        finally:
            end()


def mtu(stage: Stage) -> None:
    """The path to a node takes only 1,400 bytes from now on, as the routes say; large messages pass it both ways."""
    host = stage.victim()
    paths = [pair for pair in permutations(stage.swarm.hosts, 2) if host in pair]
    stage.testbed.switch.set_mtu(host.name, 1400)
    for source, target in paths:
        source.run(["ip", "route", "add", target.address, "dev", "eth0", "mtu", "1400"])
    try:
        stage.settle()
        _send_large_messages(stage, host)
    finally:
        stage.testbed.switch.set_mtu(host.name, 1500)
        for source, target in paths:
            source.run(["ip", "route", "delete", target.address])


def _send_large_messages(stage: Stage, host: Host) -> None:
    with stage.echo_connections(host) as connections:
        for connection in connections:
            echo(connection, os.urandom(50_000))


def flush(stage: Stage) -> None:
    """A node's firewall is emptied and told to drop what it would forward; later the engine is restarted."""
    host = stage.victim()
    for command in ("iptables -w -P FORWARD DROP && iptables -w -F", "nft flush ruleset"):
        with stage.outage(Change.FLUSHED):
            host.run(["sh", "-c", command])
        stage.settle()
    host.engine.stop()
    _start_engine(stage, host)


# Daemons


def leader(stage: Stage) -> None:
    """kill -9 of the leader while endpoints come, and of the next one while they go."""
    with _another_service(stage) as service:
        for replicas in (stage.form.changing, 0):
            host = stage.swarm.leader()
            with stage.outage(Change.LEADER_LOST, services=[service]):
                _begin_change(stage, service, replicas)
                host.kill("swarm-manager")
                stage.wait(stage.wrong_counts)
            stage.settle()


def worker(stage: Stage) -> None:
    """kill -9 of a worker while endpoints come, and again while they go; it is back before its node counts as lost."""
    host = stage.victim()
    with _another_service(stage) as service, stage.keeping_silent_nodes():
        for replicas in (2 * len(stage.swarm.hosts), 0):
            with stage.outage(Change.WORKER_BACK, services=[service]):
                _begin_change(stage, service, replicas)
                host.kill("swarm-worker")
                stage.wait(lambda: [process.command for process in host.processes() if process.name == "swarm-worker"])
                _start_worker(stage, host)
            stage.settle()


def _start_worker(stage: Stage, host: Host) -> None:
    """Return when Python has loaded it: one second of a processor, for which it waits behind all hosts' containers."""
    log = host.folder / "daemon.log"
    earlier = log.stat().st_size if log.exists() else 0
    stage.swarm.start_daemon(host)
    stage.wait(lambda: [] if b'"event": "ready"' in log.read_bytes()[earlier:] else [f"{host.name} has no worker"])


def late_worker(stage: Stage) -> None:
    """A worker stands still while an endpoint on another node has to go, which keeps serving until the worker knows."""
    host = stage.victim()
    with _another_service(stage, stage.swarm.hosts[0]) as service, stage.keeping_silent_nodes():
        stage.scale(service, 2)
        stage.settle()
        host.kill("swarm-worker", signal.SIGSTOP)
        try:
            stage.scale(service, 1)
            time.sleep(3 * DRAIN_S)
            assert len(stage.containers.serving(service)) == 2, "a container was stopped while a node still sent to it"
        finally:
            host.kill("swarm-worker", signal.SIGCONT)
        stage.settle()


def new_client(stage: Stage) -> None:
    """A worker stands still for a moment while a client comes to another node, which starts when it can be answered."""
    host, services = stage.victim(), {"client": server({"replicas": 0, **on(stage.swarm.hosts[0])})}
    with stage.stack("new", services), stage.keeping_silent_nodes():
        stage.settle()
        host.kill("swarm-worker", signal.SIGSTOP)
        impatient_at = time.monotonic() + MAX_START_DELAY_S
        try:
            stage.client.services.scale(NEW_CLIENT, 1)  # the command would use up much of the time
            stage.replicas[NEW_CLIENT] = 1
            time.sleep(0.8 * MAX_START_DELAY_S)
            started = [t for t in stage.client.tasks.list(service=NEW_CLIENT) if t.status.state >= TASK_STATE_STARTING]
            assert not started or time.monotonic() >= impatient_at, "a task started while a node did not know it"
        finally:
            host.kill("swarm-worker", signal.SIGCONT)
        stage.settle()


def engine(stage: Stage) -> None:
    """An engine crashes, misses a change on another node, and is started again."""
    host = stage.victim()
    with _another_service(stage, next(other for other in stage.swarm.hosts if other is not host)) as service:
        host.engine.crash()
        try:
            stage.scale(service, 2)
            stage.settle()
        finally:
            _start_engine(stage, host)


def hung_engine(stage: Stage) -> None:
    """An engine stops answering while its worker asks it, and an endpoint on another node is killed."""
    host = stage.victim()
    with _another_service(stage, stage.swarm.hosts[0]) as service:
        stage.scale(service, 2)
        stage.settle()
        with host.engine.frozen():
            with stage.outage(Change.ENGINE_HANGS, [host.name], [service]):
                # After any change of this chain the worker reads everything back, as it does every minute.
                host.run(["sh", "-c", "iptables -w -A FORWARD && iptables -w -D FORWARD"])
                _kill(stage, service)
            stage.settle()


def upgrade(stage: Stage) -> None:
    """An engine is replaced by the newest version under its running containers; then these are replaced."""
    host, programs = stage.victim(), engine_versions.fetch(NEWEST_ENGINE, any_package=True)
    host.engine.stop()
    host.engine.install(programs)
    _start_engine(stage, host)
    assert host.engine.request("GET", "/version")["Version"].startswith(engine_versions.major_version(NEWEST_ENGINE))
    update(stage)
    stage.settle()
    assert stage.containers.serving(WEB, host.name), f"no container starts on {host.name} any more"


def _start_engine(stage: Stage, host: Host) -> None:
    running = stage.containers.serving(host=host.name)
    with stage.outage(Change.FLUSHED):  # it writes its rules again, before ours
        stage.testbed.power_on(host)
    nodes = stage.client.nodes.list
    stage.wait(lambda: [node.description.engine_error for node in nodes() if node.description.engine_error])
    stage.settle()
    assert stage.containers.serving(host=host.name) == running, "containers did not outlive their engine"


@contextlib.contextmanager
def _another_service(stage: Stage, host: Host | None = None) -> Iterator[str]:
    """A service without tasks yet, which is asked."""
    services = {"more": server({"replicas": 0, **(on(host) if host else {})}, OTHER_PORT)}
    with stage.stack("more", services), stage.watching(Watched("more_more", OTHER_PORT)):
        yield "more_more"


def _begin_change(stage: Stage, service: str, replicas: int) -> None:
    stage.scale(service, replicas)
    time.sleep(stage.random.uniform(0, 1.5))  # how far the change gets


# Addresses and names


def many(stage: Stage) -> None:
    """A service grows to 200 endpoints, and shrinks again."""
    with _another_service(stage) as service:
        for replicas in range(_STARTS_AT_ONCE, _MANY + 1, _STARTS_AT_ONCE):
            stage.scale(service, replicas)
            stage.wait(stage.wrong_counts)
        stage.settle()
        for replicas in reversed(range(_STOPS_AT_ONCE, _MANY, _STOPS_AT_ONCE)):
            stage.scale(service, replicas)
            stage.wait(stage.wrong_counts)


def full_subnet(stage: Stage) -> None:
    """A subnet has too few addresses for a service, whose tasks then take these addresses to another node."""
    here, there, service = stage.swarm.hosts[1], stage.victim(), "small_small"
    services = {
        "small": server({"replicas": 0, **on(here)}, OTHER_PORT),
        "client": server({"mode": "global", "endpoint_mode": "dnsrr"}),
    }
    room = 16 - 5 - 1 - 2 * len(stage.swarm.hosts)  # less the network's own, the virtual IP, gateways and clients

    def fill(host: Host) -> set[str]:
        stage.scale(service, room + 1)
        stage.replicas[service] = room
        stage.settle()
        assert "is full" in stage.swarm.cli("service", "ps", "--no-trunc", "--wide", service).stdout
        return {container.life.address for container in stage.containers.serving(service, host.name)}

    network = {"ipam": {"config": [{"subnet": "10.91.0.0/28"}]}}
    with stage.stack("small", services, network), stage.watching(Watched(service, OTHER_PORT, ["small_client"])):
        addresses = fill(here)
        stage.scale(service, 0)
        stage.wait(stage.wrong_counts)
        old, new = (on(host)["placement"]["constraints"][0] for host in (here, there))
        stage.swarm.cli("service", "update", "--detach", "--constraint-rm", old, "--constraint-add", new, service)
        assert fill(there) == addresses


def aliases(stage: Stage) -> None:
    """Another stack in the network claims every name of the service, as its name, its aliases and its host name."""
    names = [f"{prefix}{name}" for prefix in ("", "tasks.") for name in ("web", "web.web", WEB)]
    thief = server({"replicas": 2}, hostname="web", networks={"default": {"aliases": names}})
    with stage.stack("thief", {"web": thief}):
        stage.settle()


def affinity(stage: Stage) -> None:
    """With session affinity a client stays with one container, by any node, also when another container goes."""
    service, hosts = "sticky_sticky", stage.swarm.hosts

    def choices() -> list[frozenset[str]]:
        clients = map(stage.asker, stage.containers.serving(CLIENT))
        nodes = (Asker(init_of(host), stage.form.connect_s) for host in hosts)
        requests = [[client.request_by_name(service) for _ in range(8)] for client in clients]
        requests += [[node.request(host.address, OTHER_PORT) for host in 2 * hosts] for node in nodes]
        return [frozenset().union(*map(result_of, of_one)) for of_one in requests]

    with stage.stack("sticky", {"sticky": server({"replicas": 4, "x-session-affinity": "client-ip"}, OTHER_PORT)}):
        stage.settle()
        before = choices()
        stage.scale(service, 3)
        stage.settle()
        left = {container.life.name for container in stage.containers.serving(service)}
        for old, new in zip(before, choices(), strict=True):
            assert len(old) == len(new) == 1, f"one client was sent to {set(old)}, and then to {set(new)}"
            assert new == old or not old <= left, f"a client was taken from {set(old)}, which still serves"


def floods(stage: Stage) -> None:
    """A container floods its resolver with queries, and its network with ARP that claims the addresses of others."""
    with stage.stack("flood", {"flood": server({"replicas": 1, **on(stage.victim())})}):
        stage.settle()
        (flooder,) = stage.containers.serving("flood_flood")
        with socket_in(flooder.process, socket.SOCK_DGRAM) as udp:
            udp.connect((flooder.resolver, 53))
            _flood(stage, udp, [query(name) for n in range(100) for name in ("tasks.web", f"{n}.example.test")])
        with socket_in(flooder.process, socket.SOCK_RAW, socket.AF_PACKET) as raw:
            raw.bind(("eth0", 0))
            _flood(stage, raw, list(_arp_frames(stage, flooder, mac=raw.getsockname()[4])))


def _arp_frames(stage: Stage, flooder: Container, mac: bytes) -> Iterator[bytes]:
    head = struct.pack("!3H2BH", 0x806, 1, 0x800, 6, 4, 1)
    own, everyone = socket.inet_aton(flooder.life.address), b"\xff" * 6
    virtual_ips = result_of(stage.asker(flooder).look_up(WEB))
    for address in (flooder.resolver, *virtual_ips, *(c.life.address for c in stage.containers.serving())):
        other = socket.inet_aton(address)
        for sender, claimed in ((mac, own), (mac, other), (b"\x02\x42" + other, other), (b"\x02" + os.urandom(5), own)):
            yield everyone + sender + head + sender + claimed + bytes(6) + other


def _flood(stage: Stage, sender: socket.socket, packets: list[bytes]) -> None:
    end = time.monotonic() + 4 * stage.form.hold_s
    while (began := time.monotonic()) < end:
        for packet in packets:
            sender.send(packet)
        time.sleep(max(0, began + len(packets) / _FLOOD_PACKETS_A_SECOND - time.monotonic()))


# Tunnels


def clock(stage: Stage) -> None:
    """With encryption, a node's clock is set back, and the node loses its sessions as in a reboot."""
    host = stage.victim()
    with _encryption(stage), stage.outage(Change.TUNNELS):
        _set_back(stage, [(host, peer) for peer in stage.swarm.hosts if peer is not host])
        stage.settle()  # until the next packet, peers answer to the port that the forged handshake came from
        host.run(["ip", "link", "delete", "sw-wireguard"])


def all_clocks(stage: Stage) -> None:
    """With encryption, the clocks of all nodes are set back, and their sessions expire."""
    with _encryption(stage), stage.outage(Change.TUNNELS):
        _set_back(stage, list(permutations(stage.swarm.hosts, 2)))
        time.sleep(_SESSION_S)


def _set_back(stage: Stage, pairs: list[tuple[Host, Host]]) -> None:
    for host, peer in pairs:
        stage.swarm.wait(partial(handshake.greet, host, peer, _CLOCK_STEP_S), f"a handshake with {peer.name}", 60)


@contextlib.contextmanager
def _encryption(stage: Stage) -> Iterator[None]:
    def turn(setting: str) -> None:
        with stage.outage(Change.TUNNELS):
            stage.swarm.cli("cluster", "update", "--overlay-encryption", setting)

    turn("on")
    try:
        stage.settle()
        _send_large_messages(stage, stage.swarm.hosts[0])
        yield
        stage.settle()
    finally:
        turn("off")


FAULTS: dict[str, Callable[[Stage], None]] = {
    fault.__name__.replace("_", "-"): fault
    for fault in (
        *(kill, unseen_kill, health, update, crash_loop, leader, worker, late_worker, new_client),
        *(engine, hung_engine, flush, cut, power, freeze, mtu),
        *(many, full_subnet, aliases, affinity, floods, clock, all_clocks, upgrade),
    )
}
