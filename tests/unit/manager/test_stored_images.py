"""An image that no registry has goes to the backup targets, comes back from there, and expires."""

import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.images.image_names import pinned_name
from swarm_api.images_pb2 import FindImageResponse
from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.node_images_pb2 import ImageSnapshotRequest
from swarm_manager.control.backup_repositories import node_repository
from swarm_manager.core.backups.checks import Inspection
from swarm_manager.core.cluster.image_copies import needs_of
from swarm_manager.core.cluster.stored_images import holders_of, image_backups, reviewed
from swarm_manager.core.overview.backups import backup_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.leader.image_keeper import ImageKeeper
from swarm_manager.time_zones import zone_of

from tests.unit.manager.test_image_copies import NEW, OLD, PINNED, PLAIN, Machines, web
from tests.unit.worker.waiting import until


class WithTarget(Machines):
    """It also plays the target, which has the id of an image for each snapshot."""

    node_repository = staticmethod(node_repository)

    def __init__(self, service, *, read_only=False, **images):
        super().__init__(service, **images)
        self.snapshots, self.is_full = {}, False
        spec = {"annotations": {"name": "nas"}, "url": "/nas"}
        self.store.put(BackupTarget(id="t1", spec=spec, credentials={"passphrase": "hush"}, read_only=read_only))
        self.keeper = ImageKeeper(self.store, self, 0.001, self)

    @property
    def target(self):
        return copy_of(self.store.snapshot.backup_targets["t1"])

    def warnings(self):
        return [image.warning for image in image_backups(self.store.snapshot, self.store.snapshot.services.values())]

    def has(self, node_id, images):
        self.images[node_id] = images
        self.report(node_id)

    def age(self, days):
        target = self.target
        for image in target.images:
            image.unused_since_s -= days * 86400 if image.unused_since_s else 0
            image.failed_s = 0
        self.store.put(target)

    async def ensure_repository(self, target, path):
        pass

    async def check_repository(self, target, path, plan):
        return Inspection(plan.snapshot_ids - {snapshot_id for _, snapshot_id in self.snapshots})

    async def forget_snapshots(self, target, path, snapshot_ids):
        del self.snapshots[path, *snapshot_ids]

    async def call(self, node_id, method, requests, over=None):
        if method not in ("StoreImage", "RestoreImage"):
            async for answer in super().call(node_id, method, requests):
                yield answer
            return
        request = ImageSnapshotRequest.FromString(await anext(requests))
        if self.is_full:
            raise RefusedError("The target is full.")
        if method == "StoreImage":
            assert request.id in self.images[node_id].values()
            self.snapshots[request.repository.path, request.id[-8:]] = request.id
            yield StoredSnapshot(id=request.id[-8:]).SerializeToString()
        else:
            self.has(node_id, {request.name: self.snapshots[request.repository.path, request.snapshot_id]})
            yield b""


@pytest.mark.parametrize(
    ("digest", "name", "trust"),
    [(OLD, PINNED, FindImageResponse.TRUST_FULL), ("", PLAIN, FindImageResponse.TRUST_WORKERS)],
)
async def test_an_image_comes_back_when_no_node_has_it(digest, name, trust):
    machines = WithTarget(web(digest), m1={name: OLD})
    async with machines.led():
        await until(lambda: machines.warnings() == [""], 30)
        machines.has("m1", {})
        machines.is_full = True
        assert "from the backup target nas failed" in (await machines.find("m1", name)).summary
        machines.is_full = False
        found = await machines.find("m1", name)
    assert (found.id, found.trust, list(machines.images["m1"].values())) == (OLD, trust, [OLD])


async def test_a_failure_shows_until_the_image_has_arrived():
    machines = WithTarget(web(), m1={PINNED: OLD})
    machines.is_full = True
    async with machines.led():
        await until(lambda: "is full" in str(machines.warnings()), 30)
        assert "is not in the target nas" in str(list(backup_problems(machines.store.snapshot, 0, zone_of)))
        machines.is_full = False
        machines.age(0)
        await until(lambda: machines.warnings() == [""], 30)
    assert not list(backup_problems(machines.store.snapshot, 0, zone_of))


@pytest.mark.parametrize("is_pinned", [True, False])
async def test_a_replaced_image_expires(is_pinned):
    machines = WithTarget(web(OLD if is_pinned else ""), m1={PLAIN: OLD})
    async with machines.led():
        await until(lambda: machines.warnings() == [""], 30)
        machines.has("m1", {pinned_name("web", NEW) if is_pinned else PLAIN: NEW})
        for grace_s in (1, 2):  # after the second update, no rollback needs the old image
            service = copy_of(machines.store.snapshot.services["s1"])
            service.spec.CopyFrom(web(NEW if is_pinned else "").spec)
            service.spec.task.container.stop_grace_period.seconds = grace_s
            machines.store.put(service)
        await until(lambda: len(machines.snapshots) == 2 and machines.warnings() == [""], 30)
        machines.age(15)
        await until(lambda: len(machines.target.images) == 1, 30)
    assert list(machines.snapshots.values()) == [NEW]


async def test_an_image_that_is_needed_during_its_deletion_is_stored_again():
    target = BackupTarget(images=[{"name": PINNED, "snapshot_id": "a", "unused_since_s": 1, "error": "Deleting."}])
    (image,) = reviewed(target, needs_of([web()]), {}, 2)
    assert (image.snapshot_id, image.unused_since_s) == ("", 0)


async def test_a_pin_to_a_registry_needs_no_copy():
    machines = WithTarget(web(NEW), m1={pinned_name("web", NEW): OLD})
    assert not holders_of(machines.store.snapshot, needs_of([web(NEW)]), {})


async def test_a_rehearsal_stores_nothing():
    machines = WithTarget(web(), read_only=True, m1={PINNED: OLD}, w1={})
    async with machines.led():
        await until(lambda: machines.images["w1"], 30)
    assert not (machines.snapshots or machines.target.images)


async def test_an_image_that_the_target_has_lost_is_stored_again():
    machines = WithTarget(web(), m1={PINNED: OLD})
    async with machines.led():
        await until(lambda: machines.warnings() == [""], 30)
        machines.snapshots.clear()
        target = machines.target
        target.wanted_check.index = machines.store.snapshot.index
        machines.store.put(target)
        await until(lambda: "missing or damaged" in machines.target.images[0].error, 30)
        machines.age(0)
        await until(lambda: machines.snapshots, 30)
