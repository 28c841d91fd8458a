"""A disk that boots at another address on other hardware does not become the node by itself."""

from pathlib import Path

import grpc
import pytest
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import LeaveRequest, RejoinRequest
from swarm_api.security.identity import ROLE_MANAGER
from swarm_worker.node import last_machine, lifecycle, quorum_check, services
from swarm_worker.node.hardware import Hardware, read_hardware
from swarm_worker.node.storage import NodeStore

from tests.unit.worker.test_address_watch import ELSEWHERE, HERE, hasty, watched
from tests.unit.worker.test_node import Cluster, cluster, machine
from tests.unit.worker.test_rejoin import make_node
from tests.unit.worker.waiting import until

__all__ = ["cluster", "hasty"]  # fixtures

FIRST, SECOND = Hardware("first"), Hardware("second")


def ran_on(folder: Path, cluster: Cluster, hardware: Hardware | None, address: str, listen: str = "") -> None:
    make_node(folder, cluster.ca, cluster.address, address=address, listen=listen)
    if hardware:
        node = NodeFile("node7", "cluster1", "", "node.invalid:1")  # nothing is known of this machine's addresses
        path = NodeStore(folder / "state").last_machine_file
        last_machine.record(path, node, hardware)
        path.write_text(path.read_text().replace(node.advertise_address, address))


@pytest.mark.parametrize(
    ("earlier", "present", "differs"),
    [
        (Hardware("a", ("m1",)), Hardware("b", ("m1",)), True),
        (Hardware("a", ("m1",)), Hardware("a", ("m2",)), False),
        (Hardware("", ("m1",)), Hardware("", ("m2",)), True),
        (Hardware("a", ("m1",)), Hardware("", ("m1", "m2")), False),
        (Hardware("", ("m1",)), Hardware(), False),
    ],
)
def test_the_firmware_decides_and_else_the_cards(earlier: Hardware, present: Hardware, *, differs: bool) -> None:
    assert earlier.differs_from(present) is differs


def test_placeholders_and_virtual_or_random_addresses_name_no_machine(tmp_path: Path) -> None:
    files = {
        "class/dmi/id/product_uuid": "03000200-0400-0500-0006-000700080009\n",
        "class/net/eth0/device": "",
        "class/net/eth0/addr_assign_type": "0\n",
        "class/net/eth0/address": "52:54:00:12:34:56\n",
        "class/net/usb0/device": "",
        "class/net/usb0/addr_assign_type": "1\n",
        "class/net/usb0/address": "6a:00:00:00:00:01\n",
        "class/net/veth0/addr_assign_type": "0\n",
        "class/net/veth0/address": "02:42:ac:11:00:02\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert read_hardware(tmp_path) == Hardware("", ("52:54:00:12:34:56",))
    (tmp_path / "class/dmi/id/product_uuid").write_text("EC2A-17\n")
    assert read_hardware(tmp_path).firmware_id == "ec2a-17"


@pytest.mark.long
@pytest.mark.usefixtures("hasty")
@pytest.mark.parametrize("listen", ["", "0.0.0.0:7778"], ids=["direct", "forwarded"])
async def test_it_asks_for_no_work_until_it_rejoins(tmp_path: Path, cluster: Cluster, listen: str) -> None:
    ran_on(tmp_path, cluster, FIRST, ELSEWHERE, listen)
    async with watched(tmp_path, SECOND) as this:
        await until(NodeStore(tmp_path / "state").load_original_address)
        await until(lambda: this.node.status().is_copy)  # the file is written by a thread, before the loop knows
        assert "copy of the node at 192.0.2.9" in this.node.status().last_error
        assert "swarm-cli rejoin --advertise-address" in this.node.status().last_error
        assert cluster.leader.requests == []
        await this.control.Rejoin(RejoinRequest(advertise_address=HERE), timeout=20)
        await until(lambda: this.node.status().connected)
    assert last_machine.load(NodeStore(tmp_path / "state").last_machine_file) == last_machine.LastMachine(SECOND, HERE)


@pytest.mark.long
@pytest.mark.usefixtures("hasty")
@pytest.mark.parametrize(
    ("earlier", "address"), [(SECOND, ELSEWHERE), (FIRST, HERE), (None, ELSEWHERE)], ids=["lease", "repair", "upgrade"]
)
async def test_one_change_alone_needs_no_command(
    tmp_path: Path, cluster: Cluster, earlier: Hardware | None, address: str
) -> None:
    ran_on(tmp_path, cluster, earlier, address)
    async with watched(tmp_path, SECOND) as this:
        await until(lambda: this.node.status().connected)
    assert last_machine.load(NodeStore(tmp_path / "state").last_machine_file) == last_machine.LastMachine(SECOND, HERE)


@pytest.mark.long
async def test_it_leaves_without_the_node(tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(services, "LAST_REPORTS_S", 0.1)
    ran_on(tmp_path, cluster, FIRST, ELSEWHERE)
    async with machine(tmp_path, hardware=SECOND) as this:
        assert this.node.status().is_copy
        await this.control.Leave(LeaveRequest(), timeout=20)
    assert cluster.leader.requests == []
    assert not (tmp_path / "state" / "node").exists()


@pytest.mark.long
@pytest.mark.parametrize("way", ["force", "original", "leader"])
async def test_a_managers_data_stay_unless_the_cluster_answers_elsewhere(
    tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    answering = set()

    async def original_answers(*_: object) -> bool:
        return "original" in answering

    async def leader_at(*_: object) -> str:
        return "manager1" if "leader" in answering else ""

    monkeypatch.setattr(services, "LAST_REPORTS_S", 0.1)
    monkeypatch.setattr(lifecycle, "original_answers", original_answers)
    monkeypatch.setattr(quorum_check, "_ask", leader_at)
    ran_on(tmp_path, cluster, FIRST, ELSEWHERE)
    make_node(tmp_path, cluster.ca, cluster.address, role=ROLE_MANAGER, address=cluster.address)
    log = tmp_path / "state" / "manager" / "raft"
    log.parent.mkdir()
    log.write_text("the only state")
    async with machine(tmp_path, hardware=SECOND) as this:
        with pytest.raises(grpc.aio.AioRpcError, match=r"swarm-cli rejoin.*swarm-cli leave --force"):
            await this.control.Leave(LeaveRequest(), timeout=20)
        assert log.read_text() == "the only state"
        assert not NodeStore(tmp_path / "state").load_original_address()
        answering.add(way)
        await this.control.Leave(LeaveRequest(force=way == "force"), timeout=20)
    assert not log.exists()
