"""Who may have probes sent, and where they go."""

from collections.abc import AsyncGenerator, AsyncIterator

import pytest
from swarm_api.doctor_pb2 import Check, CheckList, CheckNodesRequest, PrepareJoinRequest
from swarm_api.node_doctor_pb2 import SendProbesRequest
from swarm_api.security.identity import JOINER_MANAGER, JOINER_WORKER
from swarm_manager.errors import UnavailableError
from swarm_manager.relay.doctor import DoctorRpcs
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.stores import cluster, furnished, joiner, node
from tests.unit.manager.test_permitted import person
from tests.unit.worker.waiting import until

CHECK, PREPARE = "/swarm.v1.Doctor/CheckNodes", "/swarm.v1.Doctor/PrepareJoin"


class Nodes:
    """Twenty nodes, of which n00 and n15 are managers. They find nothing wrong."""

    def __init__(self) -> None:
        self.store = furnished(cluster(), person("alice", "operator"), person("eve", "viewer"))
        for number in range(20):
            one = node(f"n{number:02}")
            one.status.address = f"10.0.0.{number}"
            one.manager_address = "" if number % 15 else f"10.0.1.{number}:2377"
            self.store.put(one)
        rpcs = DoctorRpcs(self.store, self)
        self.door = door_to({CHECK: rpcs.CheckNodes, PREPARE: rpcs.PrepareJoin})
        self.probes: list[tuple[str, str, str]] = []
        self.silent = self.garbled = ""

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], *_: object
    ) -> AsyncGenerator[bytes]:
        if node_id == self.silent:
            raise UnavailableError("It does not answer.")
        async for raw in requests:
            if method == "SendProbes":
                request = SendProbesRequest.FromString(raw)
                self.probes.append((node_id, request.data_path_address, request.manager_address))
            yield b"\xff" if node_id == self.garbled else b""

    async def check(self, who: str, *names: str) -> list[Check]:
        caller = Caller(USER, who, fingerprint=f"of {who}", proof=b"x")
        answers = self.door.stream(caller, CHECK, CheckNodesRequest(nodes=names).SerializeToString())
        return [check async for raw in answers for check in CheckList.FromString(raw).checks]

    async def prepare(self, role: str, address: str) -> None:
        request = PrepareJoinRequest(data_path_address=address, advertise_address=address)
        await self.door.handle(joiner(self.store, role), PREPARE, request.SerializeToString())


async def test_neighbours_and_managers_probe_the_addresses_in_the_state() -> None:
    nodes = Nodes()
    await nodes.check("alice", "n00", "host-n00")
    assert sorted(nodes.probes) == [(f"n{number:02}", "10.0.0.0", "10.0.1.0:2377") for number in (*range(1, 9), 15)]


@pytest.mark.parametrize(("who", "name"), [("eve", "n01"), ("alice", "192.0.2.1")])
async def test_only_operators_have_only_nodes_probed(who: str, name: str) -> None:
    nodes = Nodes()
    with pytest.raises(StatusError):
        await nodes.check(who, name)
    assert await nodes.check("eve") == nodes.probes == []


@pytest.mark.parametrize("fault", ["silent", "garbled"])
async def test_a_faulty_node_fails_alone(fault: str) -> None:
    nodes = Nodes()
    setattr(nodes, fault, "n03")
    checks = await nodes.check("alice")
    assert len({one.node for one in checks}) == 20
    assert [one.node for one in checks if one.result == Check.RESULT_FAILURE] == ["host-n03"]
    assert sum("No probes were sent from host-n03" in one.finding for one in checks) == 8


async def test_a_joiner_chooses_no_port_and_learns_no_result() -> None:
    nodes = Nodes()
    for address in ("192.0.2.1:22", "example.org", "224.0.0.1", "fe80::1%eth0"):
        with pytest.raises(StatusError, match="IP address of one machine"):
            await nodes.prepare(JOINER_MANAGER, address)
    await nodes.prepare(JOINER_WORKER, "192.0.2.1")
    await nodes.prepare(JOINER_MANAGER, "192.0.2.2")
    await until(lambda: len(nodes.probes) == 2)
    assert nodes.probes == [("m1", "192.0.2.1", ""), ("m1", "192.0.2.2", "192.0.2.2:2377")]
    nodes.silent = "m1"
    await nodes.prepare(JOINER_WORKER, "192.0.2.1")
    with pytest.raises(StatusError, match="Too many"):
        for _ in range(1000):
            await nodes.prepare(JOINER_WORKER, "192.0.2.1")
