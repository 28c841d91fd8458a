"""Which ports of the nodes services may publish."""

import pytest
from swarm_api.control_pb2 import CreateServiceRequest, GetInfoRequest, UpdateServiceRequest
from swarm_api.objects_pb2 import Network, Node, Service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.ports import parse_publish
from swarm_api.types_pb2 import NodeRole, NodeState
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.core.allocate.allocator import allocate_service
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.times import timestamp
from swarm_manager.errors import RefusedError

from tests.unit.manager.stores import MemoryStore, cluster, node


@pytest.fixture
def store() -> MemoryStore:
    found = MemoryStore()
    settings = cluster()
    settings.spec.vxlan_port = 4800
    manager = node("m1", NodeRole.NODE_ROLE_MANAGER)
    manager.manager_address = "10.0.0.1:7000"
    worker = node("w1")
    worker.status.state = NodeState.NODE_STATE_READY
    worker.description.tcp_ports.extend([8080, 30000])
    worker.description.udp_ports.extend([51820])
    found.put(settings, manager, worker)
    return found


@pytest.fixture
def control(store: MemoryStore) -> ControlRpcs:
    return ControlRpcs(store)


def spec(name: str, *ports: str, force: bool = False) -> ServiceSpec:
    found = ServiceSpec()
    found.annotations.name = name
    found.task.container.image = "busybox"
    found.replicated.replicas = 1
    found.endpoint.ports.extend(port for text in ports for port in parse_publish(text))
    for port in found.endpoint.ports:
        port.force = force
    return found


async def create(control: ControlRpcs, wanted: ServiceSpec) -> Service:
    return (await control.CreateService(CreateServiceRequest(spec=wanted))).service


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize(
    ("port", "reason"),
    [
        ("2377:80", "2377/tcp of the nodes is for the managers' API"),
        ("2378:80", "2378/tcp of the nodes is for Raft"),
        ("7000:80", "7000/tcp of the nodes is for the managers' API"),
        ("7001:80", "7001/tcp of the nodes is for Raft"),
        ("4800:80/udp", "4800/udp of the nodes is for the overlay networks"),
        ("4792:80/udp", "4792/udp of the nodes is for the overlay networks"),
        ("4790:80", "4790/tcp of the nodes is for images and volumes between the nodes"),
        ("22:22", "22/tcp of the nodes is for ssh"),
        ("mode=host,published=2377,target=80", "2377/tcp"),
    ],
)
async def test_the_ports_of_the_cluster_are_refused(control: ControlRpcs, port: str, reason: str, force: bool) -> None:
    with pytest.raises(RefusedError, match=reason):
        await create(control, spec("web", port, force=force))


@pytest.mark.parametrize("port", ["2377:80/udp", "4800:80", "mode=host,host_ip=10.0.0.5,published=53,target=53"])
async def test_the_same_number_of_another_protocol_or_address_is_free(control: ControlRpcs, port: str) -> None:
    await create(control, spec("web", port))


@pytest.mark.parametrize("port", ["53:53/udp", "53:53", "mode=host,published=53,target=53"])
async def test_a_name_server_publishes_its_port(control: ControlRpcs, port: str) -> None:
    assert (await create(control, spec("dns", port))).spec.endpoint.ports[0].published_port == 53


@pytest.mark.parametrize("address", ["10.128.1.4", "::ffff:10.128.1.4"])
async def test_no_service_takes_the_resolvers_place(control: ControlRpcs, store: MemoryStore, address: str) -> None:
    back = Network(id="back", subnet="10.128.1.0/24")
    back.spec.annotations.name = "back"
    store.put(back)
    elsewhere = spec("dns", "mode=host,host_ip=10.0.0.5,published=53,target=53")
    created = await create(control, elsewhere)
    elsewhere.endpoint.ports[0].host_ip = address
    with pytest.raises(RefusedError, match="53/tcp of the nodes is for the DNS queries"):
        await control.UpdateService(UpdateServiceRequest(id=created.id, spec=elsewhere))


async def test_the_port_of_a_program_needs_force(control: ControlRpcs, store: MemoryStore) -> None:
    with pytest.raises(RefusedError, match=r"8080/tcp is in use by a program on node host-w1.*--force-port"):
        await create(control, spec("web", "8080:80"))
    with pytest.raises(RefusedError, match=r"51820/udp is in use"):
        await create(control, spec("web", "51820:80/udp"))
    await create(control, spec("forced", "8080:80", force=True))
    lost = copy_of(store.snapshot.nodes["w1"])
    lost.status.state = NodeState.NODE_STATE_DOWN
    store.put(lost)
    await create(control, spec("vpn", "51820:80/udp"))


async def test_ports_in_host_mode_and_on_every_node_exclude_each_other(control: ControlRpcs) -> None:
    await create(control, spec("one", "mode=host,published=9000,target=80"))
    await create(control, spec("two", "mode=host,published=9000,target=80"))  # on other nodes
    with pytest.raises(RefusedError, match="9000/tcp is already published by service one"):
        await create(control, spec("all", "9000:80"))
    with pytest.raises(RefusedError, match="9000/tcp is already published by service one"):
        await control.UpdateService(UpdateServiceRequest(id="two", spec=spec("two", "9000:80")))
    await create(control, spec("all", "9001:80"))
    with pytest.raises(RefusedError, match="9001/tcp is already published by service all"):
        await create(control, spec("three", "mode=host,published=9001,target=80"))


async def test_a_service_keeps_a_port_that_is_refused_today(control: ControlRpcs, store: MemoryStore) -> None:
    old = Service(id="s1", spec=spec("web", "2377:80", "8080:81"))
    store.put(old)
    scaled = copy_of(old.spec)
    scaled.replicated.replicas = 3
    updated = await control.UpdateService(UpdateServiceRequest(id="s1", spec=scaled))
    assert updated.service.spec.replicated.replicas == 3
    warnings = (await control.GetInfo(GetInfoRequest())).warnings
    assert [text.partition(",")[0] for text in warnings if "publishes" in text] == [
        "Service web publishes port 2377/tcp",
        "Service web publishes port 8080/tcp",
    ]


def chosen_port(store: MemoryStore) -> int:
    txn = PlanningTransaction(store.snapshot, timestamp(0), iter(["n1", "n2"]))
    return allocate_service(txn, Service(id="s1", spec=spec("web", "80"))).endpoint.ports[0].published_port


def test_a_chosen_port_is_one_that_no_program_has(store: MemoryStore) -> None:
    assert chosen_port(store) == 30001


def test_workers_that_claim_all_ports_do_not_keep_the_cluster_from_choosing_one(store: MemoryStore) -> None:
    liars = [Node(id=f"liar{number}") for number in range(11)]
    for number, liar in enumerate(liars):
        liar.status.state = NodeState.NODE_STATE_READY
        liar.description.tcp_ports.extend(range(30000 + 256 * number, 30256 + 256 * number))
    store.put(*liars)
    assert chosen_port(store) == 30000
