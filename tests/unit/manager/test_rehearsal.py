"""A rehearsal, and a cluster from a copy of a target, leave alone what the original uses."""

import asyncio

import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.objects_pb2 import NodeDescription, Object
from swarm_api.restic.errors import ResticError
from swarm_api.restic.repository import Restic
from swarm_manager.config import Settings
from swarm_manager.control import backup_repositories as repositories
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.certificates.needs import ACME
from swarm_manager.core.certificates.orders import agenda
from swarm_manager.core.cluster.warnings import cluster_warnings
from swarm_manager.core.dispatch.assignments import assignments_for
from swarm_manager.core.dispatch.floating import floating_assignments
from swarm_manager.core.rehearsal import would_let_tasks_out
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import StartError
from swarm_manager.offline import raft_folder
from swarm_manager.offline.restore import restore

from tests.programs import needs
from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_alert_channels import leading, receiver
from tests.unit.manager.test_restore import ADDRESS, a_state, backup_of, held_by, request

__all__ = ["receiver"]


@pytest.fixture
def original(tmp_path):
    store = MemoryStore()
    store.restore(a_state())
    for name in ("far", "near"):
        spec = {"annotations": {"name": name}, "url": str(tmp_path / name)}
        store.put(BackupTarget(id=name, spec=spec, credentials={"passphrase": "correct horse"}))
    return store


@pytest.fixture
def restored(original, tmp_path):
    def make(*, rehearsal=False, source="", target_id=""):
        settings = Settings(state_dir=tmp_path / "state", run_dir=tmp_path / "run")
        wanted = request(backup_of(tmp_path, original.snapshot, target_id=target_id))
        wanted.rehearsal = rehearsal
        wanted.source.url = source and f"{tmp_path}/{source}"
        wanted.source_credentials.passphrase = "correct horse"
        restore(settings, wanted)
        raft_folder.finish_swap(settings)
        return held_by(settings).state

    return make


@pytest.mark.parametrize(
    ("options", "written"),
    [
        ({}, {"far", "near"}),
        ({"source": "near/"}, {"far", "near"}),
        ({"source": "copy", "target_id": "near"}, {"copy"}),
        ({"source": "copy"}, set()),  # a state of 0.3 does not say which target it was in
        ({"rehearsal": True}, set()),
        ({"rehearsal": True, "source": "copy", "target_id": "near"}, set()),
    ],
)
def test_which_places_a_restored_cluster_writes_to(restored, options, written):
    targets = restored(**options).backup_targets.values()
    assert {target.spec.url.rpartition("/")[2] for target in targets if not target.read_only} == written


@pytest.mark.parametrize("is_live", [True, False])
def test_only_a_live_cluster_has_orders_addresses_and_the_old_nodes(original, restored, is_live):
    cluster = copy_of(original.snapshot.cluster)
    cluster.acme.url = "https://127.0.0.1/account"
    cluster.floating_addresses.add().spec.address = "192.0.2.10"
    certificate = {"id": "c", "needed": ACME, "spec": {"annotations": {"name": "shop.example.com"}}}
    original.put(cluster, Object(certificate=certificate).certificate)
    view = restored(rehearsal=not is_live)
    assert bool(list(agenda(view))) == is_live
    assert bool(list(floating_assignments(view, "w1"))) == is_live
    assert ("rehearsal" in assignments_for(view, "w1")) != is_live
    assert would_let_tasks_out(view, NodeDescription(raftswarm_version="0.7.0")) != is_live
    assert not would_let_tasks_out(view, NodeDescription(raftswarm_version="0.8.0"))
    assert view.node_is_gone("w1") != is_live
    assert ("rehearsal" in str(cluster_warnings(view, [], 0))) != is_live


def test_a_rehearsal_does_not_listen_where_the_original_calls(original, restored):
    manager = copy_of(original.snapshot.nodes["m1"])
    manager.manager_address = ADDRESS
    original.put(manager)
    with pytest.raises(StartError, match="another address or port"):
        restored(rehearsal=True)


async def test_heartbeats_begin_when_the_rehearsal_ends(original, restored, receiver):
    alerting = alerting_of(original.snapshot)
    alerting.channels.add(name="alive", kind="KIND_HEARTBEAT", url=receiver.url)
    original.put(alerting)
    store = MemoryStore()
    store.restore(restored(rehearsal=True))
    async with leading(store, first_retry_s=600):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(receiver.got.get(), 0.5)
        cluster = copy_of(store.snapshot.cluster)
        cluster.ClearField("rehearsal")
        store.put(cluster)
        await receiver.got.get()


@needs("restic")
@pytest.mark.long
async def test_a_rehearsal_reads_its_target_and_changes_no_file(original, restored, tmp_path):
    def files():
        return {path: path.stat().st_mtime_ns for path in (tmp_path / "near").rglob("*")}

    written = repositories.opened(original.snapshot.backup_targets["near"], "cluster")
    await written.init()
    stored = await written.store("dump", b"rows", ["c1"])
    before = files()
    view = restored(rehearsal=True)
    target = view.backup_targets["near"]
    await repositories.prepare_target(target, view)
    assert await repositories.opened(target, "cluster").load(stored.id, "dump") == b"rows"
    assert await repositories.opened(target, "cluster").run("version")  # a node asks before a large restore
    for write in (
        repositories.ensure_repository(target, "new"),
        repositories.forget_snapshots(target, "cluster", [stored.id]),
        repositories.opened(target, "cluster").run("list", "keys"),
        Restic(repositories.node_repository(target, "cluster")).store("dump", b"more"),
    ):
        with pytest.raises(ResticError, match="only reads"):
            await write
    assert files() == before
