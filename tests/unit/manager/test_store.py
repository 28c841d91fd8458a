"""The store over one real Raft member."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest
from swarm_api.objects_pb2 import Cluster, Service
from swarm_api.security import identity
from swarm_api.security.identity import NodeCredentials
from swarm_api.types_pb2 import NodeRole
from swarm_manager.ca import pki
from swarm_manager.core.state.codec import SCHEMA_VERSION, SnapshotError
from swarm_manager.core.state.machine import Committed, Conflict
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import BadRequestError, NotLeaderError, TooOldError, UnavailableError
from swarm_manager.raft.config import Member, RaftConfig
from swarm_manager.raft.consensus.replica import Replica
from swarm_manager.raft.network.tls_identity import TlsIdentity
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.raft.storage.encrypted_disk import open_folder
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.managers import cluster_of
from swarm_manager.store.offline import read_offline
from swarm_manager.store.replicated import ReplicatedStore

from tests.integration.manager.processes import api_ports
from tests.unit.manager.stores import cluster, node


def credentials() -> NodeCredentials:
    now = identity.utc_now()
    ca = pki.create_ca("c1", now)
    key, csr = identity.new_key_and_csr()
    certificate = pki.issue_from_csr(ca, csr, node_id="m1", role=identity.ROLE_RAFT, cluster_id="c1", now=now)
    return NodeCredentials(ca.certificate_pem, certificate, key)


@asynccontextmanager
async def opened(
    folder: Path, *, compact_entries: int = 10_000, on_broken: Callable[[BaseException], None] | None = None
) -> AsyncIterator[tuple[ReplicatedStore, Replica]]:
    """A store that has read its disk, and whose replica has not started."""
    store = ReplicatedStore()
    address = f"127.0.0.1:{api_ports(1)[0]}"
    config = RaftConfig(
        node_id="m1",
        listen=address,
        advertise=address,
        cluster_id="c1",
        members=(Member("m1", address),),
        compact_entries=compact_entries,
    )
    key_file = KeyFile(LocalDisk(folder / "keys"))
    disk = open_folder(folder / "raft", key_file)
    tls = TlsIdentity("m1", "c1", role=identity.ROLE_RAFT)
    tls.replace(credentials())
    replica = Replica(config, store.machine, tls, disk=disk, on_broken=on_broken, applying=store.mailbox.collecting)
    store.attach(replica)
    try:
        yield store, replica
    finally:
        await asyncio.to_thread(replica.stop)
        key_file.close()


@asynccontextmanager
async def started(
    folder: Path, *, compact_entries: int = 10_000, on_broken: Callable[[BaseException], None] | None = None
) -> AsyncIterator[ReplicatedStore]:
    """A store that leads alone."""
    async with opened(folder, compact_entries=compact_entries, on_broken=on_broken) as (store, replica):
        replica.start()
        async with asyncio.timeout(10):
            while not store.leadership[0]:
                await store.leadership_changed()
        yield store


def service(service_id: str, data_size: int = 0) -> Service:
    found = Service(id=service_id)
    found.spec.annotations.name = service_id
    found.spec.annotations.labels["x"] = "x" * data_size
    return found


def creation(*services: Service, request_id: str = "") -> ChangeSetBuilder:
    edit = ChangeSetBuilder(request_id)
    for one in services:
        edit.create(one)
    return edit


async def test_before_there_is_raft_everything_is_unavailable() -> None:
    store = ReplicatedStore()
    with pytest.raises(UnavailableError):
        await store.read()
    with pytest.raises(UnavailableError):
        await store.propose(creation(service("s1")).change_set)
    assert not store.raft.leads


async def test_what_is_committed_is_read_followed_and_there_after_a_restart(tmp_path: Path) -> None:
    async with started(tmp_path) as store:
        follower = store.follow(store.snapshot.index)
        outcome = await store.propose(creation(service("s1"), service("s2")).change_set, store.leadership[1])
        assert isinstance(outcome, Committed)
        assert set((await store.read()).services) == {"s1", "s2"}
        batch = (await anext(follower))[0]
        assert batch.index == outcome.index == batch.snapshot.index
        assert {event.id for event in batch.events} == {"s1", "s2"}
    async with started(tmp_path) as store:
        assert set((await store.read()).services) == {"s1", "s2"}


async def test_who_was_demoted_or_removed_is_known_before_the_log_is_applied(tmp_path: Path) -> None:
    """A manager that restarts without a leader must not give up its data because one of those says so."""
    nodes = {name: node(name, NodeRole.NODE_ROLE_MANAGER) for name in ("member", "demoted", "removed")}
    async with started(tmp_path) as store:
        edit = ChangeSetBuilder()
        edit.create(cluster())
        for one in nodes.values():
            edit.create(one)
        await store.propose(edit.change_set)
        edit = ChangeSetBuilder()
        demoted, changed = copy_of(store.snapshot.nodes["demoted"]), copy_of(cluster_of(store.snapshot))
        demoted.spec.role = NodeRole.NODE_ROLE_WORKER
        changed.revoked_nodes["removed"].GetCurrentTime()
        edit.update(demoted)
        edit.update(changed)
        edit.delete(store.snapshot.nodes["removed"])
        assert isinstance(await store.propose(edit.change_set), Committed)
    async with opened(tmp_path) as (store, _):
        assert not store.snapshot.nodes, "nothing is known to be committed"
        assert {name: store.is_demoted(name) for name in nodes} == {"member": False, "demoted": True, "removed": True}


async def test_entries_have_the_schema_of_the_clusters_version(tmp_path: Path) -> None:
    entries = [creation(one).change_set for one in (service("s1"), Cluster(id="c1", version="0.2"), service("s2"))]
    async with started(tmp_path) as store:
        for entry in entries:
            await store.propose(entry)
    assert [entry.schema_version for entry in entries] == [2, 2, 3]


async def test_a_manager_does_not_continue_without_an_entry_of_a_newer_release(tmp_path: Path) -> None:
    broken: asyncio.Queue[BaseException] = asyncio.Queue()
    loop = asyncio.get_running_loop()
    edit = creation(service("s1"))
    edit.change_set.schema_version = SCHEMA_VERSION + 1
    async with started(tmp_path, on_broken=lambda error: loop.call_soon_threadsafe(broken.put_nowait, error)) as store:
        proposal = asyncio.ensure_future(store.propose(edit.change_set))
        assert "upgrade raftswarm on this machine" in str(await broken.get())
        assert not store.snapshot.services
        proposal.cancel()
    with (
        closing(open_folder(tmp_path / "raft", KeyFile(LocalDisk(tmp_path / "keys")))) as disk,
        pytest.raises(SnapshotError, match="use the version that wrote it"),
    ):
        read_offline(disk)


async def test_outcomes(tmp_path: Path) -> None:
    async with started(tmp_path) as store:
        edit = creation(service("s1"), request_id="r1")
        edit.change_set.reply = b"answer"
        first = await store.propose(edit.change_set)
        again = await store.propose(edit.change_set)
        assert isinstance(first, Committed)
        assert again == Committed(first.index, b"answer", repeated=True)
        conflict = await store.propose(creation(service("s1")).change_set)
        assert isinstance(conflict, Conflict)
        with pytest.raises(NotLeaderError):
            await store.propose(creation(service("s2")).change_set, store.leadership[1] + 1)
        with pytest.raises(BadRequestError, match="at most 528 KiB"):
            await store.propose(creation(service("s3", 600_000)).change_set)
        assert set(store.snapshot.services) == {"s1"}


async def test_the_state_comes_back_from_a_snapshot(tmp_path: Path) -> None:
    async with started(tmp_path, compact_entries=20) as store:
        for number in range(60):
            await store.propose(creation(service(f"s{number}")).change_set)
    async with started(tmp_path, compact_entries=20) as store:
        assert len((await store.read()).services) == 60
        with pytest.raises(TooOldError):  # what came before the snapshot is not remembered
            await anext(store.follow(1))
        assert isinstance(await store.propose(creation(service("more")).change_set), Committed)


async def test_a_change_of_leadership_is_not_missed_before_the_wait_begins(tmp_path: Path) -> None:
    """A leader that missed it would never start its control loops."""
    async with opened(tmp_path) as (store, replica), asyncio.timeout(20):
        changed = store.leadership_changed()
        replica.start()
        while not store.leadership[0]:
            await store.leadership_changed()
        await changed
