"""Stores over real Raft members, whose disks stop answering."""

import asyncio
import contextlib
import os
import threading

import pytest
from swarm_api.defaults import ELECTION_TIMEOUT_S
from swarm_api.raft_pb2 import ManagerReport
from swarm_api.security import identity
from swarm_api.security.identity import NodeCredentials
from swarm_manager.ca import pki
from swarm_manager.core.state.machine import Committed
from swarm_manager.errors import NotLeaderError, OutcomeUnknownError
from swarm_manager.raft.config import Member, RaftConfig
from swarm_manager.raft.consensus.applier import LARGE_BYTES
from swarm_manager.raft.consensus.replica import STALLED_AFTER_S, Replica
from swarm_manager.raft.network.tls_identity import TlsIdentity
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.raft.storage.measured_disk import REMEMBERED_S, MeasuredDisk, SyncTimes
from swarm_manager.store.replicated import ReplicatedStore

from tests.integration.manager.processes import api_ports
from tests.unit.manager.test_store import creation, service

LIMIT_S = 60


class Stall:
    """Stands in for `SyncTimes`, and holds every sync while it is on."""

    def __init__(self):
        self.over = threading.Event()
        self.over.set()

    def measure(self, sync):
        self.over.wait(LIMIT_S)
        sync()


def identity_of(node_id, ca):
    key, csr = identity.new_key_and_csr()
    role, now = identity.ROLE_RAFT, identity.utc_now()
    certificate = pki.issue_from_csr(ca, csr, node_id=node_id, role=role, cluster_id="c1", now=now)
    made = TlsIdentity(node_id, "c1", role=role)
    made.replace(NodeCredentials(ca.certificate_pem, certificate, key))
    return made


async def until(condition):
    async with asyncio.timeout(LIMIT_S):
        while not (found := condition()):  # noqa: ASYNC110 - another thread makes it true
            await asyncio.sleep(0.02)
    return found


@contextlib.asynccontextmanager
async def stores_of(folder, count, stall, first_timeout_s=ELECTION_TIMEOUT_S):
    ca = pki.create_ca("c1", identity.utc_now())
    members = tuple(Member(f"m{port}", f"127.0.0.1:{port}") for port in api_ports(count))
    stores = [ReplicatedStore() for _ in members]
    async with contextlib.AsyncExitStack() as stack:
        for member, store in zip(members, stores, strict=True):
            config = RaftConfig(member.node_id, member.address, member.address, "c1", members)
            if store is stores[0]:
                config = config.with_election_timeout(first_timeout_s)
            disk = MeasuredDisk(LocalDisk(folder / member.node_id), stall)
            replica = Replica(config, store.machine, identity_of(member.node_id, ca), disk=disk)
            store.attach(replica)
            replica.start()
            stack.push_async_callback(asyncio.to_thread, replica.stop)
            stack.callback(asyncio.create_task(store.watch_for_stalls()).cancel)
        stack.callback(stall.over.set)
        yield stores


def leading(stores):
    return next((store for store in stores if store.leadership[0] and store.raft.leads), None)


@pytest.mark.long
async def test_a_stalled_leader_names_no_leader_and_ends_its_calls_until_its_disk_answers(tmp_path):
    stall = Stall()
    async with stores_of(tmp_path, 2, stall) as stores:
        store = await until(lambda: leading(stores))
        stall.over.clear()
        with pytest.raises(OutcomeUnknownError, match="disk"):
            await store.propose(creation(service("s1")).change_set)
        await until(lambda: not store.leadership[0])
        assert not store.raft.leads
        assert store.raft.leader_id == ""
        with pytest.raises(NotLeaderError, match="disk"):
            await store.catch_up()
        stall.over.set()
        await until(lambda: leading(stores))


@pytest.mark.long
async def test_a_lone_manager_waits_for_its_disk_and_still_answers_reads(tmp_path):
    stall = Stall()
    async with stores_of(tmp_path, 1, stall) as stores:
        store = await until(lambda: leading(stores))
        stall.over.clear()
        write = asyncio.create_task(store.propose(creation(service("s1")).change_set))
        await asyncio.sleep(0)
        assert "s1" not in (await store.read()).services
        await until(lambda: store.raft.stalled_s > 3.2)  # past the deadline of a write
        assert leading(stores) is store
        stall.over.set()
        assert isinstance(await write, Committed)


@pytest.mark.long
@pytest.mark.parametrize(("others_timeout_s", "is_sooner"), [(20, False), (ELECTION_TIMEOUT_S, True)])
async def test_a_patient_manager_counts_as_stalled_as_soon_as_another_may_replace_it(
    tmp_path, others_timeout_s, is_sooner
):
    async with stores_of(tmp_path, 2, Stall(), first_timeout_s=20) as (patient, other):
        other_id = other.raft.node_id
        await until(lambda: patient.raft.members[other_id].reachable)
        patient.note_reports({other_id: ManagerReport(election_timeout_s=others_timeout_s)})
        assert (patient._raft.stalls_in_s <= STALLED_AFTER_S) == is_sooner


def test_a_slow_sync_is_known_while_it_lasts_and_for_a_while_after():
    now_s, seen_s, measured_s = 0.0, [], []
    times = SyncTimes(1.0, measured_s.append, lambda: now_s)

    def sync_of(seconds):
        def sync():
            nonlocal now_s
            now_s += seconds
            seen_s.append(times.slow_s)

        return sync

    for seconds in (0.5, 3.0, 0.5):
        times.measure(sync_of(seconds))
    assert seen_s == [0.0, 3.0, 3.0]
    assert measured_s == [0.5, 3.0, 0.5]
    now_s += REMEMBERED_S
    assert times.slow_s == 0.0


@pytest.mark.long
async def test_a_leader_is_heard_while_it_applies_a_large_entry(tmp_path, monkeypatch):
    large = service("s1")
    large.spec.annotations.labels["large"] = os.urandom(LARGE_BYTES).hex()
    may_apply = threading.Event()
    async with stores_of(tmp_path, 2, Stall()) as stores:
        leader = await until(lambda: leading(stores))
        (follower,) = (store for store in stores if store is not leader)
        apply = leader.machine.apply
        monkeypatch.setattr(leader.machine, "apply", lambda *entry: may_apply.wait(2 * LIMIT_S) and apply(*entry))
        proposal = asyncio.create_task(leader.propose(creation(large).change_set))
        try:
            await until(lambda: "s1" in follower.snapshot.services)  # only a heartbeat tells it of the commit
            assert "s1" not in leader.snapshot.services
        finally:
            may_apply.set()
        await until(lambda: "s1" in leader.snapshot.services)
        await asyncio.gather(proposal, return_exceptions=True)
