"""A node whose machine has another address than the one it is known by."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import LeaveRequest
from swarm_api.security.identity import ROLE_WORKER
from swarm_worker import procfs
from swarm_worker.manager_link.contact import CONTACT_FILE
from swarm_worker.node import address_watch, lifecycle
from swarm_worker.node.address_watch import GRACE_S, AddressState, AddressWatch, address_towards, has_its_address
from swarm_worker.node.hardware import Hardware
from swarm_worker.node.storage import NodeStore

from tests.unit.worker.test_node import Cluster, Machine, cluster, machine
from tests.unit.worker.test_rejoin import files, make_node
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long

__all__ = ["cluster"]  # a fixture
HERE, ELSEWHERE = "127.0.0.1:7777", "192.0.2.9:7777"  # no machine has the second


def known(folder: Path) -> NodeFile:
    found = files(folder)[0]
    assert found is not None
    return found


@contextlib.asynccontextmanager
async def watched(folder: Path, hardware: Hardware | None = None) -> AsyncIterator[Machine]:
    """A daemon that was just started, and looks at its address."""
    async with machine(folder, may_wait=True, hardware=hardware) as this:
        watching = asyncio.create_task(this.node.follow_address())
        try:
            yield this
        finally:
            watching.cancel()


@pytest.fixture
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(address_watch, "GRACE_S", 0.2)
    monkeypatch.setattr(lifecycle, "POLL_INTERVAL_S", 0.05)


def test_an_address_that_is_missing_for_a_moment_is_no_move() -> None:
    now = 100.0
    watch = AddressWatch(lambda: now)
    here, elsewhere = NodeFile("n", "c", ROLE_WORKER, HERE), NodeFile("n", "c", ROLE_WORKER, ELSEWHERE)
    assert watch.poll(here) is AddressState.PRESENT
    assert watch.poll(elsewhere) is AddressState.RECENTLY_LOST
    now += GRACE_S - 1
    assert watch.poll(elsewhere) is AddressState.RECENTLY_LOST
    assert watch.poll(here) is AddressState.PRESENT
    now += 2
    assert watch.poll(elsewhere) is AddressState.RECENTLY_LOST, "it was there in between"
    now += GRACE_S
    assert watch.poll(elsewhere) is AddressState.MISSING


@pytest.mark.parametrize(
    ("address", "listen", "expected"),
    [
        (HERE, "", True),
        (ELSEWHERE, "", False),
        (ELSEWHERE, "0.0.0.0:7778", True),  # something forwards it
        (ELSEWHERE, "192.0.2.9:7778", False),  # nothing does: it listened at that address itself
        ("node.example:2377", "", True),  # a name goes where its owner says
    ],
)
def test_who_may_be_reached_through_something_else_has_not_moved(address: str, listen: str, *, expected: bool) -> None:
    assert has_its_address(NodeFile("n", "c", ROLE_WORKER, address, listen)) is expected


def test_the_new_address_is_the_one_that_leads_to_the_managers_and_keeps_the_port() -> None:
    of = NodeFile("n", "c", ROLE_WORKER, ELSEWHERE)
    assert address_towards(of, ("no such host:1", "127.0.0.5:2377")) == "127.0.0.1:7777"
    assert address_towards(of, ("[::1]:2377",)) == "[::1]:7777"
    assert address_towards(of, ()) is None


async def test_a_node_goes_on_at_its_new_address_by_itself(tmp_path: Path, cluster: Cluster, hasty: None) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, address=ELSEWHERE, listen="")
    async with watched(tmp_path) as this:
        waiting = await this.status()
        assert (waiting.node_id, waiting.connected) == ("node7", False)
        assert waiting.last_error.startswith("This machine does not have its address 192.0.2.9:")
        assert cluster.leader.requests == [], "until it knows where it is, it asks no manager for work"
        await until(lambda: this.node.status().connected)
    assert cluster.leader.requests[-1].address == "127.0.0.1"
    assert (known(tmp_path).advertise_address, known(tmp_path).managers) == (HERE, (cluster.address,))


async def test_where_no_manager_answers_it_stays_where_it_is_known(
    tmp_path: Path, cluster: Cluster, hasty: None
) -> None:
    make_node(tmp_path, cluster.ca, "127.0.0.1:1", address=ELSEWHERE, listen="")
    async with watched(tmp_path) as this:
        await until(lambda: this.node.services is not None)
        assert known(tmp_path).advertise_address == ELSEWHERE
        services = this.node.services
        assert services is not None
        services.identity.learn_managers((cluster.address,))
        await until(lambda: known(tmp_path).advertise_address == HERE, 10)


async def test_a_node_whose_address_comes_late_begins_then(
    tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, address=HERE, listen="")
    monkeypatch.setattr(lifecycle, "POLL_INTERVAL_S", 0.05)
    monkeypatch.setattr(address_watch, "is_on_this_machine", lambda _address: False)
    monkeypatch.setattr(lifecycle, "has_its_address", lambda _node: False)
    async with watched(tmp_path) as this:
        await asyncio.sleep(0.3)
        assert this.node.services is None
        monkeypatch.setattr(address_watch, "is_on_this_machine", lambda _address: True)
        await until(lambda: this.node.status().connected)
    assert known(tmp_path).advertise_address == HERE


async def test_a_node_that_waits_for_its_address_can_leave(tmp_path: Path, cluster: Cluster) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, address=ELSEWHERE, listen="")
    async with watched(tmp_path) as this:
        await this.control.Leave(LeaveRequest(force=True), timeout=20)
        assert this.node.services is None
    assert NodeStore(tmp_path / "state").load_node() is None


@pytest.mark.parametrize("has_rebooted", [False, True])
async def test_a_node_that_may_have_to_stop_tasks_does_not_wait_for_its_address(
    tmp_path: Path, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, *, has_rebooted: bool
) -> None:
    make_node(tmp_path, cluster.ca, cluster.address, address=HERE, listen="")
    monkeypatch.setattr(address_watch, "is_on_this_machine", lambda _address: False)
    (tmp_path / "run").mkdir(exist_ok=True)
    (tmp_path / "run" / CONTACT_FILE).write_text(f"{'earlier' if has_rebooted else procfs.boot_id()} 1.0")
    async with machine(tmp_path, may_wait=True) as this:
        assert (this.node.services is None) == has_rebooted
