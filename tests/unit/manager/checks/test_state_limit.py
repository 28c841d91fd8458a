"""The limit of the state and quotas hold for concurrent writes, and for what a write will cause."""

import asyncio
import random
from contextlib import suppress
from functools import partial

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest, RollbackStackRequest, UpdateServiceRequest
from swarm_api.defaults import MAX_STATE_BYTES
from swarm_api.kinds import SERVICE, kind_of
from swarm_api.objects_pb2 import Config, Service, Task, Volume
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, Mount
from swarm_manager.config import Settings
from swarm_manager.control.services import ServiceRpcs
from swarm_manager.control.stacks import StackRpcs
from swarm_manager.core.invariants import index_drift
from swarm_manager.core.quotas import PEAK_FACTOR, about_state_size, growths, usage_of
from swarm_manager.core.state import codec
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.errors import RefusedError
from swarm_manager.http.cluster import ClusterCollector
from swarm_manager.offline.raft_folder import finish_swap
from swarm_manager.offline.restore import restore

from tests.unit.manager.stores import MemoryStore, cluster, furnished, node
from tests.unit.manager.test_restore import a_state, backup_of, held_by, request

pytestmark = pytest.mark.rest


class SlowStore(MemoryStore):
    """Lets other writes be decided while one is being committed."""

    def __init__(self, seed):
        super().__init__()
        self._chance = random.Random(seed)
        self._pending = 0
        self.most_pending = 0

    async def propose(self, change_set, term=None):
        self._pending += 1
        self.most_pending = max(self.most_pending, self._pending)
        for _ in range(self._chance.randrange(1, 20)):
            await asyncio.sleep(0)
        self._pending -= 1
        return await super().propose(change_set, term)


def spec_of(name, size_bytes=0, **mode):
    container = {"image": "app:1", "env": ["A=" + "x" * size_bytes]}
    return ServiceSpec(annotations={"name": name}, task={"container": container}, **mode)


async def create(store, spec):
    await ServiceRpcs(store).CreateService(CreateServiceRequest(spec=spec))


@pytest.mark.parametrize("seed", range(5))
async def test_concurrent_writes_fill_a_quota_exactly(seed):
    store, settings = SlowStore(seed), cluster()
    settings.spec.namespace_quotas.add(namespace="shop", max_services=20)
    store.put(settings)

    async def client(name):
        for number in range(30):
            await create(store, spec_of(f"shop_{name}_{number}", replicated={"replicas": 1}))

    ends = await asyncio.gather(*map(client, "abcdefgh"), return_exceptions=True)
    assert {type(end) for end in ends} == {RefusedError}
    assert len(store.snapshot.services) == 20
    assert store.most_pending == 8


@pytest.mark.parametrize(
    "mode",
    [{"replicated": {"replicas": 2000}}, {"replicated_job": {"total_completions": 2000}}, {"global": {}}],
    ids=["replicated", "job", "global"],
)
async def test_tasks_count_before_they_exist(mode):
    store = furnished(cluster(), *(node(f"n{number}") for number in range(2000)))
    await create(store, spec_of("a", 100_000, **mode))
    await create(store, spec_of("b", 100_000, **mode))
    with pytest.raises(RefusedError, match="at most 512 MiB"):
        await create(store, spec_of("c", 100_000, **mode))


def test_the_largest_supported_cluster_gets_no_warning():
    nodes = [node(f"n{number}") for number in range(5000)]
    for machine in nodes:
        machine.spec.annotations.labels["padding"] = "x" * 8000
    specs = [spec_of(f"s{number}", 1000, replicated={"replicas": 150}) for number in range(1000)]
    view = furnished(cluster(), *nodes, *(Service(id=spec.annotations.name, spec=spec) for spec in specs)).snapshot
    assert usage_of(view).replicas == 150_000
    assert list(about_state_size(view)) == []


def test_the_running_totals_are_those_of_a_full_count():
    chance, txn = random.Random(1), Transaction(Snapshot())
    for _ in range(300):
        name, object_id = chance.choice(["a", "a_b", "a_b_c", "ab", "_a"]), str(chance.randrange(8))
        spec = spec_of(name, chance.randrange(99), replicated={"replicas": chance.randrange(4)})
        desired = chance.choice([TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN])
        candidates = [
            Service(id=object_id, spec=spec, pending_delete=chance.random() < 0.2),
            Task(id=object_id, spec=spec.task, service_annotations=spec.annotations, desired_state=desired),
            Config(id=object_id, spec={"annotations": {"name": f"{name}@1"}}),
        ]
        obj = chance.choice(candidates)
        if chance.random() < 0.3:
            txn.delete(kind_of(obj).number, obj.id)
        else:
            txn.put(kind_of(obj).number, obj)
        specs = [service.spec for service in txn.services.values() if not service.pending_delete]
        members = [spec for spec in specs if spec.annotations.name in ("a", "a_b", "a_b_c")]
        assert usage_of(txn, "a").replicas == sum(spec.replicated.replicas for spec in members)
        assert "footprints" not in index_drift(txn)
        assert codec.load(b"".join(codec.dump(txn.snapshot(1)))).footprints == txn.footprints


def limited_to(limit_bytes):
    settings = cluster()
    settings.spec.max_state_bytes = limit_bytes
    return furnished(settings)


def task_bytes(store):
    specs = [service.spec for service in store.snapshot.services.values() if not service.pending_delete]
    return sum(spec.replicated.replicas * spec.ByteSize() for spec in specs)


async def update(store, name, **fields):
    await ServiceRpcs(store).UpdateService(UpdateServiceRequest(id=name, **fields))


async def scale_away(store, name):
    await create(store, spec_of(name, 5000, replicated={"replicas": 100}))
    await update(store, name, spec=spec_of(name, 5000, replicated={"replicas": 0}))
    return partial(update, store, name, rollback=True)


async def prune_away(store, name):
    for member, replicas in (("large", 100), ("small", 0)):
        spec = spec_of(f"{name}_{member}", 50 * replicas, replicated={"replicas": replicas})
        await StackRpcs(store).DeployStack(DeployStackRequest(name=name, services=[spec], prune=True))
    return partial(StackRpcs(store).RollbackStack, RollbackStackRequest(id=name))


@pytest.mark.parametrize("put_away", [scale_away, prune_away])
async def test_all_rollbacks_pass_and_stay_within_a_multiple_of_the_limit(put_away):
    store, rollbacks = limited_to(2**21), []
    for number in range(20):
        with suppress(RefusedError):
            rollbacks.append(await put_away(store, f"s{number}"))
    with pytest.raises(RefusedError, match="Rollbacks could"):
        await put_away(store, "last")
    for roll_back in rollbacks:
        await roll_back()
    assert 2**21 < task_bytes(store) < PEAK_FACTOR * 2**21


async def test_a_large_old_spec_counts_with_the_new_replicas():
    store = limited_to(2**21)
    await create(store, spec_of("a", 100_000, replicated={"replicas": 1}))
    with pytest.raises(RefusedError, match="Rollbacks could"):
        await update(store, "a", spec=spec_of("a", replicated={"replicas": 500}))


async def test_many_short_entries_count_more_than_text_or_binary_data_of_their_size():
    store = limited_to(2**21)
    store.put(Config(id="c", spec={"annotations": {"name": "c"}, "data": bytes(400_000)}))
    crowded = spec_of("a", replicated={"replicas": 100})
    crowded.task.container.labels.update({str(number): "" for number in range(500)})
    with pytest.raises(RefusedError, match="over its limit"):
        await create(store, crowded)
    await create(store, spec_of("a", crowded.ByteSize(), replicated={"replicas": 100}))


def test_a_backup_above_the_limit_is_restored_whole_and_the_metrics_show_it(tmp_path):
    txn = Transaction(a_state())
    large = Service(id="large", spec=spec_of("large", 100_000, replicated={"replicas": 6000}))
    txn.put(SERVICE.number, large)
    settings = Settings(state_dir=tmp_path / "state", run_dir=tmp_path / "run")
    restore(settings, request(backup_of(tmp_path, txn.snapshot(9))))
    finish_swap(settings)
    restored = held_by(settings).state
    assert restored.services["large"].spec == large.spec
    metrics = filter(None, ClusterCollector(furnished(restored.cluster, *restored.services.values())).collect())
    values = {sample.name: sample.value for metric in metrics for sample in metric.samples}
    assert values["raftswarm_state_size_bytes"] == pytest.approx(6000 * 100_000, rel=0.02)
    assert values["raftswarm_state_limit_bytes"] == 512 * 2**20


def mounting(source):
    spec = spec_of("shop_web", replicated={"replicas": 1})
    kind = Mount.TYPE_BIND if source.startswith("/") else Mount.TYPE_VOLUME
    spec.task.container.mounts.add(type=kind, source=source, target="/data")
    return spec


@pytest.mark.parametrize("source", ["shop_release", "{{.Service.Name}}_release", "/srv/release"])
def test_a_mount_of_other_data_needs_room_for_their_record(source):
    settings = cluster()
    settings.spec.backup.SetInParent()
    settings.spec.namespace_quotas.add(namespace="shop", max_state_bytes=1)
    present = Service(id="web", spec=mounting(f"{source}1"))
    known = Volume(id="known", spec={"annotations": {"name": f"{source}0"}})
    view = furnished(settings, present, known).snapshot

    def fits(release):
        changed = Service(id="web", spec=mounting(f"{source}{release}"))
        return all(growth.fits for growth in growths(view, [view.services["web"]], [changed]))

    assert [fits(release) for release in range(3)] == [True, True, False]


@pytest.mark.parametrize(
    "record",
    [
        BackupSeries(id="r", spec={"annotations": {"name": "shop_data"}, "owner": "shop_data"}),
        BackupSeries(id="r", spec={"annotations": {"name": "/srv/data"}, "owner": "shop_web"}),
        Volume(id="r", spec={"annotations": {"name": "/srv/data"}}, data=[{}, {"users": ["shop_web/1", "blog/1"]}]),
    ],
    ids=["backups of a volume", "backups of a folder", "folder"],
)
def test_records_that_outlive_a_service_count_for_its_namespace(record):
    view = furnished(record).snapshot
    assert usage_of(view, "shop").state_bytes == usage_of(view).state_bytes > 0


def test_tiny_specs_buy_no_more_tasks_than_a_manager_can_hold():
    service = Service(id="tiny", spec=spec_of("tiny", replicated={"replicas": 100_000}))
    assert usage_of(furnished(service).snapshot).state_bytes > 0.4 * MAX_STATE_BYTES
