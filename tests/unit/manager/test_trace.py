"""Who may trace, what they learn, and what is recorded.  tests/e2e/test_trace.py has the stages on real nodes."""

import json
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Any

import pytest
from swarm_api.objects_pb2 import Network, Service, Task
from swarm_api.trace_pb2 import (
    NameLookup,
    PathEndState,
    Probe,
    ProbeAddressesRequest,
    ProbeAddressesResponse,
    TraceNetworkRequest,
    TraceStep,
    VirtualIpState,
)
from swarm_manager.errors import UnavailableError
from swarm_manager.relay.service import ContainerRpcs
from swarm_manager.relay.trace.walk import MAX_FOLLOWED
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_containers import privileged, task
from tests.unit.manager.test_permitted import person

TRACE = "/swarm.v1.Containers/TraceNetwork"


def service(name: str, network: str, virtual_ip: str) -> Service:
    made = Service(id=f"id-of-{name}")
    made.spec.annotations.name = name
    made.spec.task.networks.add(target=network)
    made.endpoint.virtual_ips.add(network_id=network, address=virtual_ip)
    return made


def endpoint(name: str, address: str, node_id: str = "w2", slot: int = 1) -> Task:
    made = task(name, slot, node_id=node_id)
    made.networks.add(network_id="proxy", address=address)
    return made


class DeadNetwork:
    """A cluster in which no name is found and no address answers.  bob has the namespace `shop`."""

    def __init__(self) -> None:
        proxy = Network(id="proxy", vni=1, subnet="10.0.0.0/24", gateways={"w1": "10.0.0.4", "w2": "10.0.0.5"})
        proxy.spec.annotations.name = "proxy"
        self.store = furnished(cluster(), node("w1"), node("w2"), proxy)
        self.store.put(person("bob", "deployer@shop"), person("eve", "viewer"), person("alice", "admin"))
        self.store.put(endpoint("shop_app", "10.0.0.10", "w1"), endpoint("shop_db", "10.0.0.11"))
        self.records: list[dict[str, Any]] = []
        self.asked: list[str] = []
        self.unreachable = ""
        self.answering: dict[str, Probe] = {}

    async def call(self, node_id: str, method: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
        self.asked.append(node_id)
        if node_id == self.unreachable:
            raise UnavailableError("It does not answer.")
        if method == "ProbeAddresses":
            addresses = ProbeAddressesRequest.FromString(await anext(requests)).addresses
            probes = {address: self.answering.get(address, Probe(mtu=1450)) for address in addresses}
            yield ProbeAddressesResponse(probes=probes).SerializeToString()
            return
        yield {
            "LookUpName": NameLookup(source="10.0.0.4"),
            "InspectVirtualIp": VirtualIpState(targets=["10.0.0.11"]),
            "InspectPathEnd": PathEndState(dropping_chains=["inet ufw input"]),
        }[method].SerializeToString()

    async def trace(self, who: str, host: str, source: str = "shop_app1w1") -> str:
        async def record(records: list[bytes]) -> None:
            self.records += [json.loads(b"{%s}" % one) for one in records]

        door = door_to({TRACE: ContainerRpcs(self.store, self, record, None).TraceNetwork})
        request = TraceNetworkRequest(task_id=source, host=host, port=80).SerializeToString()
        answers = door.stream(Caller(USER, who, fingerprint=f"of {who}", proof=b"x"), TRACE, request)
        return "".join([str(TraceStep.FromString(raw)) async for raw in answers])


@pytest.mark.parametrize("host", ["blog_db", "tasks.blog_db", "blog_bd", "10.0.0.20", "10.0.0.21"])
async def test_a_trace_is_the_same_whether_or_not_a_hidden_service_exists(host: str) -> None:
    world = DeadNetwork()
    without = await world.trace("bob", host), await world.trace("alice", host)
    world.store.put(service("blog_db", "proxy", "10.0.0.20"), endpoint("blog_db", "10.0.0.21"))
    assert await world.trace("bob", host) == without[0]
    assert "w2" not in world.asked
    assert await world.trace("alice", host) != without[1]


@pytest.mark.parametrize("secret", ["proxy", "ufw"])
async def test_hidden_networks_and_the_firewalls_of_nodes_are_not_named(secret: str) -> None:
    assert secret in await DeadNetwork().trace("alice", "10.0.0.11")
    assert secret not in await DeadNetwork().trace("bob", "10.0.0.11")


@pytest.mark.parametrize(
    ("who", "source", "host", "code"),
    [
        ("eve", "shop_app1w1", "web", "PERMISSION_DENIED"),
        ("bob", "shop_agent1w1", "web", "PERMISSION_DENIED"),
        ("bob", "blog_web1w1", "web", "NOT_FOUND"),
        *(("bob", "shop_app1w1", host, "INVALID_ARGUMENT") for host in ("", "a b", "a..b", "x" * 64, "fe80::1%eth0")),
    ],
)
async def test_a_refused_trace_reaches_no_node(who: str, source: str, host: str, code: str) -> None:
    world = DeadNetwork()
    world.store.put(privileged(task("shop_agent")), task("blog_web"))
    with pytest.raises(StatusError) as refused:
        await world.trace(who, host, source)
    assert (refused.value.code.name, world.asked) == (code, [])


async def test_the_audit_log_has_the_destination() -> None:
    world = DeadNetwork()
    await world.trace("bob", "db")
    assert all(word in json.dumps(world.records[0]) for word in ("bob", "TraceNetwork", "shop_app", "db:80"))


async def test_a_large_service_costs_a_few_calls_and_a_silent_node_is_a_finding() -> None:
    world = DeadNetwork()
    world.unreachable = "w2"
    tasks = (endpoint("shop_web", f"10.0.0.{100 + slot}", slot=slot) for slot in range(1, 101))
    world.store.put(service("shop_web", "proxy", "10.0.0.20"), *tasks)
    said = await world.trace("bob", "10.0.0.20")
    assert "Only 64 of 100 tasks" in said
    assert said.count("cannot be inspected") == world.asked.count("w2") == MAX_FOLLOWED


@pytest.mark.parametrize(("largest", "said"), [(0, "but not at 10.0.0.20"), (1350, "mtu=1350")])
async def test_a_virtual_ip_that_fails_though_its_endpoints_work(largest: int, said: str) -> None:
    world = DeadNetwork()
    world.store.put(service("shop_db", "proxy", "10.0.0.20"))
    world.answering["10.0.0.11"] = Probe(mtu=1450, largest_ping_bytes=1450, connection=Probe.CONNECTION_ACCEPTED)
    world.answering["10.0.0.20"] = Probe(mtu=1450, largest_ping_bytes=largest)
    assert said in await world.trace("bob", "10.0.0.20")


async def test_no_network_can_be_added_to_a_service_with_a_network_mode() -> None:
    world, alone = DeadNetwork(), task("shop_alone")
    alone.spec.networks.add(target="none")
    world.store.put(alone, service("shop_side", "service:shop_db", ""))
    assert "Use shop_db." in await world.trace("bob", "shop_side")
    assert "in place of" in await world.trace("bob", "10.0.0.11", alone.id)


async def test_a_task_in_a_macvlan_network_learns_why_its_node_does_not_answer() -> None:
    world = DeadNetwork()
    lan, machine, source = Network(id="lan", subnet="192.168.1.0/24"), node("w3"), task("dns", node_id="w3")
    lan.spec.annotations.name, lan.spec.driver = "lan", "macvlan"
    machine.status.address = "192.168.1.3"
    source.networks.add(network_id="lan", address="192.168.1.53")
    world.store.put(lan, machine, source)
    assert "macvlan" in await world.trace("alice", "192.168.1.3", source.id)
    assert "macvlan" not in await world.trace("alice", "192.168.1.4", source.id)
