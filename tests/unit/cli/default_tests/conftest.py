"""A database with a recorded dump, and the leader's loop for restores with a fake node."""

import asyncio
import time

import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.node_restores_pb2 import RestoreProgress, StageRestoreRequest
from swarm_manager.core.backups.default_tests import default_test_changes
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.overview.backups import backup_problems
from swarm_manager.leader.restore_runner import RestoreRunner
from swarm_manager.time_zones import zone_of

from tests.unit.served_cluster import in_background, on_loop

_FILE = "services: {db: {image: db, volumes: ['data:/data']}}\nvolumes: {data: {x-backup: %s}}\n"


class Database:
    """It also plays the node, which answers a test as `error` and `hangs` say, and completes a restore at once."""

    def __init__(self, cluster, swarm, path):
        self.cluster, self.swarm, self.path = cluster, swarm, path
        self.requests = []
        self.error = None
        self.hangs = False
        cluster.put(BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))
        self.leader = in_background(RestoreRunner(cluster, self, self).run(cluster.term))

    def deploy(self, policy="postgres"):
        self.path.write_text(_FILE % policy)
        deployed = self.swarm("stack", "deploy", "-d", "-c", str(self.path), "shop")
        assert deployed.code == 0, deployed.err

    def dump(self, snapshot_id="first", size_bytes=1000):
        def record():
            view, now_s = self.cluster.snapshot, int(time.time())
            (covered,) = covered_copies(view)
            series = current_series(view, covered, "series", now_s)
            series.records.add(
                snapshot_id=snapshot_id, target_id="t1", taken_s=now_s, size_bytes=size_bytes, is_dump=True
            )
            self.cluster.core.put(series)

        on_loop(record)

    @property
    def series(self):
        return self.cluster.snapshot.backup_series["series"]

    @property
    def test(self):
        return self.series.test

    def until(self, condition):
        deadline = time.monotonic() + 30
        while not on_loop(condition):
            assert time.monotonic() < deadline
            time.sleep(0.01)

    def is_due_in(self, seconds):
        view = self.cluster.snapshot
        changed = default_test_changes(view, covered_copies(view), "next", int(time.time()) + seconds)
        return [series.test.id for series in changed] == ["next"]

    def problems_in(self, seconds):
        found = backup_problems(self.cluster.snapshot, int(time.time()) + seconds, zone_of)
        return {finding.problem.kind for finding in found}

    def listed(self):
        return " ".join(self.swarm("backups", "ls").out.split())

    def node_repository(self, target, path):
        return ResticRepository(path=path)

    async def call(self, node_id, method, requests):
        request = StageRestoreRequest.FromString(await anext(requests))
        self.requests.append(request)
        while self.hangs and request.is_default_test:
            yield b""
            await asyncio.sleep(0.01)
        if self.error:
            raise self.error
        yield RestoreProgress(is_complete=True).SerializeToString()


@pytest.fixture
def database(cluster, swarm, tmp_path):
    made = Database(cluster, swarm, tmp_path / "compose.yaml")
    yield made
    assert made.leader.cancel(), made.leader.exception()
