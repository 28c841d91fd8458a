"""What a node reports of the sockets of real containers, and programs that listen on their service's name."""

import asyncio
import os
import re
import socket
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
from swarm_api.dispatcher_pb2 import Assignment, NetworkAssignment, ServiceAssignment, SessionMessage
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Sockets, Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.containers import DockerRuntime
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.net.engine_networks import BRIDGE, EngineNetwork, Pool
from swarm_worker.net.kernel.commands import run
from swarm_worker.node.listener_watch import ListenerWatch, has_clients
from swarm_worker.procfs import container_processes
from swarm_worker.rpc.namespaces import in_network_of
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.assignments_file import AssignmentsFile

from testbed.cluster import Testbed
from testbed.images import catalogue
from tests.unit.worker.fakes import FakeNetwork, FilesOnDisk
from tests.unit.worker.waiting import until

IMAGE = "busybox:local"
NETWORK = NetworkAssignment(network_id=new_id(), subnet="10.99.0.0/24", gateway="10.99.0.1", ipv6_subnet="fd99::/64")


@pytest.fixture(scope="module")
def api():
    with Testbed(f"ws{os.getpid()}") as bed:
        (host,) = bed.up(1)
        catalogue.load([host], [IMAGE])
        made = DockerApi(f"unix://{host.engine.socket}")
        pools = Pool(NETWORK.subnet, NETWORK.gateway, NETWORK.subnet), Pool("fd99::/64", "fd99::1", "fd99::/64")
        DockerNetworks(made).ensure(EngineNetwork(NETWORK.network_id, "front", BRIDGE, {}, *pools))
        yield made


class Bridge(FakeNetwork):
    def mac_of(self, address):
        return "02:42:" + socket.inet_aton(address).hex(":")


class RuntimeOnHost(DockerRuntime):
    """The engine names processes by the ids of its host's namespace, and the test is outside that."""

    def start(self, container_id):
        container = super().start(container_id)
        (pid,) = filter(is_first_process, container_processes(container_id))
        return replace(container, pid=pid)


def is_first_process(pid):
    with suppress(OSError):
        return re.search(r"(?m)^NSpid:.*\t1$", Path(f"/proc/{pid}/status").read_text())
    return None


class Node:
    def __init__(self, api, folder):
        node_id = new_id()
        runtime = RuntimeOnHost(api, DockerNetworks(api), node_id, RunFiles(folder / "runs"))
        files = AssignmentsFile(folder), FilesOnDisk(folder)
        self.agent = Agent(runtime, Bridge(resolvers=()), *files, node_id=node_id, cluster_id="cl")
        self._items = [Assignment(key=f"network/{NETWORK.network_id}", network=NETWORK)]

    def add_service(self, name, number, *aliases):
        service = ServiceAssignment(service_id=name, network_id=NETWORK.network_id, name=name, aliases=aliases)
        service.virtual_ip = f"10.99.0.{number}"
        self._items.append(Assignment(key=f"service/{NETWORK.network_id}/{name}", service=service))

    async def start(self, number=0, script="true", **fields):
        task = Task(id=new_id(), slot=1, desired_state=TASK_STATE_RUNNING, **fields)
        task.service_annotations.name = "web"
        task.spec.container.image = IMAGE
        task.spec.container.stop_signal = "SIGKILL"
        task.spec.container.command.extend(["sh", "-c", f"{script}; sleep 600"])
        if number:
            task.networks.add(
                network_id=NETWORK.network_id, address=f"10.99.0.{number}", ipv6_address=f"fd99::{number}"
            )
        self._items.append(Assignment(key=f"task/{task.id}", task=task))
        self.agent.apply(SessionMessage(term=1, full=True, set=self._items))
        record = self.agent.record(task.id)
        await until(lambda: record.state >= TASK_STATE_RUNNING, 60)
        assert record.status().container.sockets.decide, record.status()
        return record


@pytest.fixture
async def node(api, tmp_path):
    made = Node(api, tmp_path)
    running = [asyncio.create_task(part.run()) for part in (made.agent, ListenerWatch(made.agent))]
    await made.agent.described.wait()
    yield made
    assert await made.agent.drain(60)
    for part in running:
        assert part.cancel(), part.exception()
    await asyncio.gather(*running, return_exceptions=True)


async def reports(record, **ports):
    await until(lambda: record.status().container.sockets == Sockets(decide=True, **ports), 30)


async def bind(record, host, port, kind=socket.SOCK_STREAM):
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    bound = await in_network_of(record.container.pid, lambda: socket.socket(family, kind))
    bound.settimeout(10)
    try:
        bound.bind((host, port))
    except OSError:
        bound.close()
        raise
    if kind == socket.SOCK_STREAM:
        bound.listen()
    return bound


async def visit(client, host, server):
    """Connect to the server's port. The client closes first, which leaves no socket on the server's side."""
    address = host, server.getsockname()[1]
    await in_network_of(client.container.pid, lambda: socket.create_connection(address, 10).close())
    server.accept()[0].close()


async def test_a_task_has_clients_while_another_one_awaits_an_answer(node):
    web, other = await node.start(11), await node.start(12)
    with await bind(web, "::", 80) as site:
        with await in_network_of(web.container.pid, lambda: socket.create_connection(("127.0.0.1", 80), 10)):
            site.accept()[0].close()
            assert not await has_clients(web.container)
        with await in_network_of(other.container.pid, lambda: socket.create_connection(("10.99.0.11", 80), 10)) as asks:
            with site.accept()[0]:
                assert await has_clients(web.container)
                assert not await has_clients(other.container)
            assert asks.recv(1) == b""
        assert not await has_clients(web.container)


async def test_one_short_connection_of_another_task_makes_a_port_reached(node):
    web, other = await node.start(11), await node.start(12)
    with (
        await bind(web, "::", 80) as site,
        await bind(web, "", 81) as admin,
        await bind(web, "127.0.0.1", 82),
        await bind(web, "10.98.0.1", 83),
        await bind(other, "", 81) as upstream,
    ):
        await visit(web, "127.0.0.1", admin)
        await visit(web, "10.99.0.11", admin)
        await visit(web, "10.99.0.12", upstream)
        await visit(other, "10.99.0.11", site)
        await reports(web, ports=[80, 81], reached_ports=[80], loopback_ports=[82])
        await reports(other, ports=[81], reached_ports=[81])


async def test_a_port_counts_as_closed_until_its_first_connection_is_accepted(node):
    web, client = await node.start(14), await node.start(15)
    with await bind(web, "", 80) as site:
        await in_network_of(client.container.pid, lambda: socket.create_connection(("10.99.0.14", 80), 10).close())
        await reports(web, ports=[80], reached_ports=[80], closed_ports=[80])
        site.accept()[0].close()
        await reports(web, ports=[80], reached_ports=[80])


async def test_tasks_in_one_namespace_report_only_their_own_ports(node):
    partner = await node.start(13, "httpd -p 80")
    sidecar = await node.start(script="httpd -p 81", shares_network_of=partner.task.id)
    await reports(sidecar, ports=[81])
    on_host = [await node.start(0, f"httpd -p {port}", spec={"networks": [{"target": "host"}]}) for port in (82, 83)]
    await reports(on_host[1], ports=[83])
    await reports(partner, ports=[80])


@pytest.mark.parametrize(("own", "borrowed"), [("10.99.0.21", "10.99.0.22"), ("fd99::21", "fd99::22")])
async def test_a_task_listens_on_an_address_of_its_service_and_can_still_call_it(node, own, borrowed):
    web, owner, client = [await node.start(number) for number in (21, 22, 23)]
    with (
        await bind(web, borrowed, 53, socket.SOCK_DGRAM) as datagrams,
        await bind(web, borrowed, 80) as site,
        await bind(owner, borrowed, 80) as owners_site,
        await bind(client, "::" if ":" in own else "", 0, socket.SOCK_DGRAM) as sender,
    ):
        await reports(web, ports=[80])
        for visitor in (client, owner, web):
            await visit(visitor, own, site)
            await visit(visitor, borrowed, owners_site)
        await reports(web, ports=[80], reached_ports=[80])
        sender.connect((own, 53))
        sender.send(b"echo")
        datagrams.sendto(*datagrams.recvfrom(10))
        assert sender.recv(10) == b"echo"


@pytest.mark.parametrize("prefix", ["10.99.0.", "fd99::"])
async def test_a_task_binds_only_to_the_addresses_of_its_own_names(node, prefix):
    node.add_service("web", 2, "site")
    node.add_service("next", 3, "site")
    node.add_service("db", 4)
    own, virtual_ip = f"{prefix}31", f"{prefix}2"
    web, client = await node.start(31, service_id="web", binds_own_names=True), await node.start(32)
    for stranger in (f"{prefix}4", f"{prefix}32", "2001:db8::7" if ":" in prefix else "203.0.113.7"):
        with pytest.raises(OSError, match="Cannot assign"):
            await bind(web, stranger, 80)
    (await bind(web, f"{prefix}3", 80)).close()
    balancer = await node.start(2)  # it stands for the node's translation of the virtual IP
    with await bind(balancer, virtual_ip, 81) as others:
        await in_network_of(web.container.pid, lambda: socket.create_connection((virtual_ip, 81), 10).close())
        connection, (caller, *_) = others.accept()
        connection.close()
        assert caller == own
    with await bind(web, virtual_ip, 80) as site:
        await reports(web, ports=[80])
        await visit(client, own, site)


async def test_a_sidecar_that_sets_routes_finds_the_rules_of_a_plain_container(node):
    async def rules(record):
        return await in_network_of(record.container.pid, lambda: run(["ip", "rule"]) + run(["ip", "-6", "rule"]))

    node.add_service("web", 5)
    web, plain = await node.start(33, service_id="web", binds_own_names=True), await node.start(34)
    assert await rules(web) != await rules(plain)
    vpn = await node.start(shares_network_of=web.task.id, spec={"container": {"cap_add": ["NET_ADMIN"]}})
    assert await rules(vpn) == await rules(plain)
    for address in ("10.99.0.5", "fd99::5"):
        with pytest.raises(OSError, match="Cannot assign"):
            await bind(web, address, 80)
