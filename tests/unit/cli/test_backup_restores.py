"""Restores from a target: the CLI, the manager and the leader's loop, with fake nodes."""

import asyncio
import time

import grpc
import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_backups_pb2 import ResticRepository, RestoreSnapshotRequest, SnapshotProgress
from swarm_api.node_restores_pb2 import RestoreProgress, StageRestoreRequest
from swarm_api.types_pb2 import NODE_STATE_DISCONNECTED
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.restores import lacks_dump
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.restore_runner import RestoreRunner
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.test_scheduled_backups import until
from tests.unit.served_cluster import Server, in_background, on_loop

FILE = """
services:
  db: {image: db, volumes: ['data:/data', 'logs:/logs'], deploy: {placement: {constraints: [node.role==worker]}}}
volumes: {data: {x-backup: %s}, logs: {x-backup: %s}}
"""
DUMP = "{dump: [dump], load: [load]}"


class Shop:
    """A service on n2 with two volumes, each with two backups. It also plays the nodes."""

    def __init__(self, cluster, swarm, path):
        self.core, self.cluster, self.swarm, self.path = cluster.core, cluster, swarm, path
        self.writes, self.running, self.hangs = [], [], False
        self.fails = lambda request: False
        self.staged = []
        self.warnings = []
        self.swaps = 0
        self.swaps_slowly = False
        self.lead()

    def lead(self):
        self.leader = in_background(RestoreRunner(self.cluster, self, self).run(self.cluster.term))

    def start(self, data="true", logs="true"):
        self.cluster.put(BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))
        self.old = self.cluster.add_node("n2").id
        self.path.write_text(FILE % (data, logs))
        assert self.swarm("stack", "deploy", "-d", "-c", str(self.path), "shop").code == 0
        self.new = self.cluster.add_node("n3").id
        on_loop(self.back_up)

    def back_up(self):
        now_s = int(time.time())
        for covered in (covered for covered in covered_copies(self.core.snapshot) if covered.policy):
            series = current_series(self.core.snapshot, covered, name_of(covered.volume), now_s - 9000)
            for snapshot_id, age_s in (("older", 7300), ("newer", 3700)):
                record = series.records.add(snapshot_id=snapshot_id, target_id="t1", taken_s=now_s - age_s)
                record.is_dump, record.node_name = covered.policy.HasField("dump"), "n2"
            self.core.put(series)

    def restore(self, *arguments):
        return self.swarm("backups", "restore", "--yes", *arguments)

    def runs_on(self, node_id):
        until(lambda: [task.node_id for task in self.cluster.running("shop_db")] == [node_id])

    def places(self):
        return {copy.node_id for volume in self.core.snapshot.volumes.values() for copy in volume.data}

    @property
    def series(self):
        return self.core.snapshot.backup_series["shop_data"]

    def node_repository(self, target, path):
        return ResticRepository(path=path)

    async def call(self, node_id, method, requests):
        if method == "IdentifyData":
            yield b""
            return
        raw = await anext(requests)
        if method == "SwapRestored":
            self.swaps += 1
            yield b""
            return
        if method == "StageRestore":
            self.staged.append(StageRestoreRequest.FromString(raw))
            parts, is_test = self.staged[-1].parts, self.staged[-1].is_test
        else:
            parts, is_test = [RestoreSnapshotRequest.FromString(raw)], method == "VerifySnapshot"
        if not is_test:
            self.writes.extend(parts)
            self.running.append(len(self.cluster.running("shop_db")))
        while self.hangs:
            yield b""
            await asyncio.sleep(0.01)
        if any(map(self.fails, parts)):
            raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, "A pack is damaged.")
        if method != "StageRestore":
            yield SnapshotProgress(is_complete=True).SerializeToString()
            return
        swaps = self.swaps
        while not is_test and (self.swaps == swaps or self.swaps_slowly):
            yield RestoreProgress(is_staged=True, warnings=self.warnings).SerializeToString()
            await asyncio.sleep(0.01)
        yield RestoreProgress(is_complete=True).SerializeToString()


@pytest.fixture
def shop(cluster, swarm, tmp_path):
    made = Shop(cluster, swarm, tmp_path / "compose.yaml")
    yield made
    assert made.leader.cancel(), made.leader.exception()


def test_the_volumes_of_a_lost_node_move_together_or_not_at_all(shop, cluster, swarm):
    shop.start()
    assert "n2 is up" in shop.restore("--from-node", "n2").err
    cluster.lose_node("n2")
    unconfirmed = swarm("backups", "restore", "--from-node", "n2")
    assert (unconfirmed.code, shop.series.restore.id) == (1, "")
    assert "minutes ago" in unconfirmed.out
    shop.fails = lambda request: request.volume == "shop_logs"
    assert "damaged" in shop.restore("--from-node", "n2").err
    assert shop.places() == {shop.old}
    shop.fails = lambda request: False
    assert shop.restore("--from-node", "n2").code == 0
    assert [write.replace for write in shop.writes] == [False] * 4
    assert shop.swaps == 1
    shop.runs_on(shop.new)
    assert cluster.get(VOLUME, "shop_data").given_up_node_ids == [shop.old]


def test_a_point_in_time_goes_over_the_volume_or_next_to_it(shop):
    shop.start()
    assert "The oldest backup" in shop.restore("shop_data", "--at", "1d").err
    assert "exists already" in shop.restore("shop_data", "--as", "shop_logs").err
    assert "on n2" in shop.restore("shop_data", "--node", "n3").err
    assert shop.restore("shop_data", "--as", "shop_look").code == 0
    assert shop.restore("shop_data", "--at", "90m").code == 0
    written = [(write.volume, write.snapshot.id, write.replace) for write in shop.writes]
    assert (written, shop.running) == ([("shop_look", "newer", False), ("shop_data", "older", True)], [1, 0])
    shop.runs_on(shop.old)


def test_a_new_leader_carries_on_and_a_failure_starts_the_service_again(shop):
    shop.start()
    shop.hangs, shop.fails = True, lambda request: True
    shop.restore("shop_data", "-d")
    until(lambda: shop.writes)
    assert "is under way" in shop.restore("shop_data").err
    shop.leader.cancel()
    shop.lead()
    until(lambda: len(shop.writes) == 2)
    shop.hangs = False
    shop.runs_on(shop.old)
    assert shop.writes[0].id == shop.writes[1].id
    assert "damaged" in shop.series.restore.message


def test_a_node_that_returns_in_the_middle_keeps_its_newer_data(shop, cluster):
    shop.start()
    cluster.lose_node("n2")
    shop.hangs = True
    shop.restore("--all", "-d")
    until(lambda: shop.writes)
    on_loop(shop.core.connect, shop.old)
    until(lambda: "n2 is back" in shop.series.restore.message)
    assert shop.places() == {shop.old}


def test_no_task_starts_before_a_load_has_succeeded(shop, cluster):
    shop.start(DUMP)
    cluster.lose_node("n2")
    shop.fails = lambda request: request.HasField("load")
    assert "No data were changed" in shop.restore("--all").err
    assert (shop.places(), shop.swaps) == ({shop.old}, 0)
    shop.fails = lambda request: False
    assert shop.restore("--all").code == 0
    (loader,) = shop.staged[-1].loaders
    assert [part.load.task_id for part in shop.staged[-1].parts] == [loader.task.id, ""]
    assert not loader.task.spec.networks
    assert "db:127.0.0.1" in loader.task.spec.container.hosts
    assert [task.node_id for task in cluster.running("shop_db")] == [shop.new]


def test_the_dump_of_a_stopped_service_is_restored(shop, swarm):
    shop.start(DUMP)
    assert swarm("service", "scale", "-d", "shop_db=0").code == 0
    assert shop.restore("shop_data").code == 0
    assert (shop.swaps, shop.series.restore.warnings) == (1, [])


def test_a_load_holds_the_other_data_of_its_service_and_can_be_cancelled_until_the_swap(shop, cluster, swarm):
    shop.start(DUMP)
    shop.hangs = True
    shop.restore("shop_data", "-d")
    until(lambda: shop.staged)
    assert (shop.staged[0].companions, shop.running) == (["shop_logs"], [0])
    assert "restore of shop_logs is under way" in swarm("volume", "move", "shop_logs", "n3").err
    assert "Cancelled" in swarm("backups", "cancel", "shop_data").out
    shop.hangs = False
    shop.runs_on(shop.old)
    assert shop.swaps == 0
    shop.swaps_slowly = True
    shop.restore("shop_data", "-d")
    until(lambda: shop.swaps)
    assert "too late" in swarm("backups", "cancel", "shop_data").out
    shop.swaps_slowly = False
    shop.runs_on(shop.old)
    until(lambda: shop.series.restore.phase == shop.series.restore.PHASE_DONE)


def test_a_load_names_the_lost_data_that_it_waits_for(shop, cluster, swarm):
    shop.start(DUMP)
    cluster.lose_node("n2")
    shop.restore("shop_data", "-d")
    until(lambda: "The load needs shop_logs" in shop.series.restore.message)
    advice = shop.series.restore.message.split("'")[1]
    assert swarm(*advice.split()[1:]).code == 0
    shop.runs_on(shop.new)
    assert shop.places() == {shop.new}


@pytest.mark.parametrize(
    ("load", "is_live"),
    [("psql -h other", True), ("psql pg://u:p@other/x", True), ("psql -U other -h db pg://other:p@db/x", False)],
)
def test_only_the_client_of_another_service_loads_into_its_running_task(shop, swarm, load, is_live):
    shop.start(f"{{dump: dump, load: '{load}'}}")
    shop.path.write_text(shop.path.read_text().replace("services:", "services:\n  other: {image: db}"))
    assert swarm("stack", "deploy", "-d", "-c", str(shop.path), "shop").code == 0
    assert ("clients can reach it" in shop.restore("shop_data").err) == is_live
    assert shop.running == [int(is_live)]
    assert ("has loaded its dump" in swarm("backups", "test", "shop_data").out) != is_live


def test_a_dump_for_a_running_task_is_proved_first_and_a_failed_load_can_be_repeated(shop, cluster):
    shop.start(DUMP)
    cluster.lose_node("n2")
    shop.fails = lambda request: request.snapshot.is_dump
    assert (shop.restore("--all", "--live").code, shop.places()) == (1, {shop.old})
    shop.fails = lambda request: request.HasField("load")
    assert "may lack data" in shop.restore("--from-node", "n2", "--live").err
    assert lacks_dump(shop.series)
    assert "No data were changed" in shop.restore("--from-node", "n2").err
    assert lacks_dump(shop.series)
    shop.fails = lambda request: False
    assert shop.restore("--from-node", "n2", "--live").code == 0
    (task,), load = cluster.running("shop_db"), shop.writes[-1].load
    assert (task.node_id, load.task_id, load.command) == (shop.new, task.id, ["load"])


def test_a_restored_cluster_does_not_wait_for_the_nodes_whose_data_it_restores(shop, cluster):
    shop.start()
    cluster.freeze_node("n2")
    node = copy_of(cluster.node("n2"))
    node.status.state = NODE_STATE_DISCONNECTED
    cluster.put(node)
    assert shop.restore("--all").code == 0
    shop.runs_on(shop.new)


@pytest.mark.parametrize("logs", ["true", "{restore_after: 10m, consistency: live}"])
def test_a_restore_is_automatic_only_if_all_its_data_ask(shop, cluster, logs):
    shop.start("{restore_after: 10m, consistency: live}", logs)
    cluster.put(
        BackupTarget(id="t2", spec={"annotations": {"name": "unused"}}, is_unread=True, state={"error": "Down."})
    )
    cluster.lose_node("n2")
    node = copy_of(cluster.node("n2"))
    node.status.since.seconds -= 601
    cluster.put(node)
    until(lambda: shop.series.restore.ended_s)
    assert shop.places() == {shop.old if logs == "true" else shop.new}
    assert ("mounted with shop_logs" in shop.series.restore.message) == (logs == "true")


def test_backups_are_tested_on_schedule_and_on_request(shop, swarm):
    shop.fails = lambda request: True
    shop.start("{test: '@hourly'}")
    until(lambda: "damaged" in shop.series.test.error)
    assert "damaged" in swarm("backups", "test", "shop_logs").err
    shop.fails = lambda request: False
    assert "newer of shop_logs is whole" in swarm("backups", "test", "shop_logs").out
    assert not shop.writes


def test_a_user_restores_only_within_the_namespace(shop, cluster, swarm, tmp_path):
    shop.start()
    cluster.lose_node("n2")

    def restore_as(user, *arguments):
        async def authenticate(peer):
            return Caller(USER, user)

        (tmp_path / user).mkdir(exist_ok=True)
        server = Server(cluster, f"unix:{tmp_path}/{user}/manager.sock", authenticate=authenticate)
        try:
            return swarm("--run-dir", str(tmp_path / user), "backups", "restore", "--yes", *arguments)
        finally:
            server.stop()

    for user, namespace in (("ann", "shop"), ("bob", "blog")):
        made = swarm("user", "create", user, "--role", "deployer", "--namespace", namespace)
        assert made.code == 0, made.err
    assert "no backup of" in restore_as("bob", "shop_data", "--as", "blog_data").err
    assert "nothing to restore" in restore_as("bob", "--all").err
    assert "may not create" in restore_as("ann", "shop_data", "--as", "blog_data").err
    assert not shop.writes
    assert restore_as("ann", "--all").code == 0
    assert [write.privileged for write in shop.writes] == [False, False]


def answer_after(monkeypatch, happening):
    """Let something happen while the user is asked."""
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("click.confirm", lambda *_, **__: happening() or True)


def test_a_restore_goes_to_the_node_that_it_announced(shop, cluster, swarm, monkeypatch):
    shop.start()
    cluster.lose_node("n2")
    answer_after(monkeypatch, lambda: cluster.add_node("n0"))
    done = swarm("backups", "restore", "--all")
    assert (done.out.count("goes to n3."), shop.places()) == (2, {"n3"})


def test_a_restore_is_refused_if_the_announced_node_is_lost(shop, cluster, swarm, monkeypatch):
    shop.start()
    cluster.add_node("n4")
    cluster.lose_node("n2")
    answer_after(monkeypatch, lambda: cluster.lose_node("n3"))
    assert "changed since you confirmed" in swarm("backups", "restore", "--all").err
    assert not shop.writes


def test_a_look_at_the_dump_does_not_hide_that_its_load_failed(shop, swarm):
    shop.start(DUMP)
    shop.fails = lambda request: request.HasField("load")
    assert "may lack data" in shop.restore("shop_data", "--live").err
    shop.fails = lambda request: False
    assert shop.restore("shop_data", "--as", "shop_look").code == 0
    assert lacks_dump(shop.series)
    assert "restore failed" in swarm("backups", "ls").out
    assert shop.restore("shop_data").code == 0
    assert "restore failed" not in swarm("backups", "ls").out


def test_a_new_leader_does_not_forget_that_the_swap_may_have_happened(shop, swarm):
    async def busy_node(node_id, method, requests):
        yield RestoreProgress(activity="Looking.").SerializeToString()
        await asyncio.Event().wait()

    shop.start()
    shop.swaps_slowly = True
    shop.restore("shop_data", "-d")
    until(lambda: shop.swaps)
    shop.leader.cancel()
    shop.call = busy_node
    shop.lead()
    until(lambda: shop.series.restore.message == "Looking.")
    assert "too late" in swarm("backups", "cancel", "shop_data").out


def test_a_failed_load_whose_backups_are_gone_is_named_among_the_lost_data(shop, swarm):
    shop.start(DUMP)
    shop.fails = lambda request: request.HasField("load")
    shop.restore("shop_data", "--live")
    assert swarm("backup-target", "rm", "--force", "offsite").code == 0
    assert "on n2 has no backup" in shop.restore("--all").err


def test_a_deleted_anonymous_volume_is_restored_under_the_name_that_the_engine_gave_it(shop, cluster):
    shop.start()
    name, series = "a" * 64, copy_of(shop.series)
    series.id = series.spec.annotations.name = name
    series.spec.owner, series.spec.anonymous_target = "shop_db", "/cache"
    cluster.put(series)
    ended = shop.restore(name)
    assert ended.code == 0, ended.err
    assert "service update --force shop_db" in ended.err
    assert cluster.get(VOLUME, name).anonymous.heir == "shop_db"
