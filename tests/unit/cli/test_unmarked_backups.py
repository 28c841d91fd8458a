"""What is stored where a compose file says little or nothing about backups, with a fake node and target."""

import grpc
import pytest
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import name_of
from swarm_api.node_backups_pb2 import SnapshotProgress, StoredSnapshot, StoreSnapshotRequest
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.volumes_pb2 import ReadBackupRequest
from swarm_manager.core.backups.databases import loaded_dump
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.restores import Pick, record_at
from swarm_manager.core.backups.retention import staying_ids
from swarm_manager.core.backups.turns import backups_to_run
from swarm_manager.core.overview.backups import backup_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import only_utc
from swarm_manager.relay.backup_files import plan_reading
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.test_scheduled_backups import Shop
from tests.unit.served_cluster import on_loop

POSTGRES = "image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data'%s]"
APP = "image: app, volumes: ['data:/data'%s]"
LOSS = "The dump lacks the accounts."


class Stack(Shop):
    """A stack with the service `db`. Its node answers for dumps and for files as the test says."""

    def __init__(self, *arguments):
        self.dump_error = ""
        self.dump_warnings = []
        self.files = {}
        super().__init__(*arguments)

    def up(self, service, volumes="data: {}", others=""):
        self.path.write_text(f"services: {{db: {{{service}}}, {others}}}\nvolumes: {{{volumes}}}\n")
        deployed = self.swarm("stack", "deploy", "-d", "-c", str(self.path), "shop")
        on_loop(self._write_data)
        return deployed

    def _write_data(self):
        for volume in map(copy_of, self.core.snapshot.volumes.values()):
            for copy in volume.data:
                copy.state = copy.STATE_PRESENT
            self.core.put(volume)

    def set_version(self, version):
        cluster = copy_of(self.core.snapshot.cluster)
        cluster.version = version
        on_loop(self.core.put, cluster)

    def scheduled(self):
        return [name_of(covered.volume) for covered in covered_copies(self.core.snapshot) if covered.policy]

    def restored(self, name="shop_data"):
        """Return what a restore takes by default."""
        view = self.core.snapshot
        (series,) = (series for series in view.backup_series.values() if name_of(series) == name and series.records)
        return record_at(view, series, pick=Pick.UNDISPUTED)

    def problems(self):
        return {found.problem.kind: found.problem for found in backup_problems(self.core.snapshot, 0, only_utc)}

    async def call(self, node_id, method, requests):
        request = StoreSnapshotRequest.FromString(await anext(requests))
        self.requests.append(request)
        if request.HasField("dump") and self.dump_error:
            raise StatusError(grpc.StatusCode.FAILED_PRECONDITION, self.dump_error)
        snapshot = self._snapshot(request)
        snapshot.together.extend(map(self._snapshot, request.together))
        yield SnapshotProgress(is_complete=True, snapshot=snapshot).SerializeToString()

    def _snapshot(self, request):
        fields = {"warnings": self.dump_warnings} if request.HasField("dump") else self.files
        return StoredSnapshot(**{"id": f"{next(self.numbers):08}", "size_bytes": 5, **fields})


@pytest.fixture
def stack(cluster, swarm, tmp_path):
    made = Stack(cluster, swarm, tmp_path / "compose.yaml")
    yield made
    assert made.leader.cancel(), made.leader.exception()


def test_a_target_covers_written_volumes_but_no_folder_of_the_nodes(stack, swarm):
    mounts = ", 'cache:/cache', 'theme:/theme:ro', '/srv/app:/app'"
    stack.up(APP % mounts, "data: {}, cache: {x-backup: false}, theme: {}")
    assert stack.scheduled() == ["shop_data"]
    assert swarm("backups", "default", "--off").code == 0
    assert stack.scheduled() == []
    assert swarm("backups", "default", "--on").code == 0
    assert stack.scheduled() == ["shop_data"]
    assert swarm("backups", "target", "rm", "offsite").code == 0
    assert (stack.scheduled(), stack.problems()) == ([], {})


def test_an_upgraded_cluster_begins_at_finalize(stack, swarm):
    stack.set_version("0.7")
    stack.up(APP % ", 'more:/more'", "data: {x-backup: true}, more: {}")
    stack.files = {"changed_files": 1}
    swarm("backups", "run")
    assert [(request.volume, request.of_one_moment) for request in stack.requests] == [("shop_data", False)]
    assert not stack.restored().doubts
    stack.set_version("0.8")
    assert stack.scheduled() == ["shop_data", "shop_more"]


def test_the_volumes_of_a_service_share_one_moment(stack, swarm):
    stack.up(APP % ", 'wal:/wal'", "data: {}, wal: {}", "reader: {image: app, volumes: ['data:/data:ro']}")
    assert swarm("backups", "run", "shop_wal").code == 0
    (request,) = stack.requests
    assert (request.live, request.of_one_moment) == (True, True)
    assert [request.volume, *(other.volume for other in request.together)] == ["shop_data", "shop_wal"]
    assert request.writer_task_ids == [stack.cluster.running("shop_db")[0].id]
    assert stack.restored().moment_id == stack.restored("shop_wal").moment_id != ""


def test_replicas_with_separate_copies_are_never_paused(stack, swarm):
    stack.cluster.add_node("n2")
    stack.up(APP % "" + ", deploy: {replicas: 2}", "data: {x-per-replica: true}")
    stack.files = {"changed_files": 1}
    assert "may hold leases" in swarm("backups", "run").err
    assert [list(request.writer_task_ids) for request in stack.requests] == [[], []]


def test_a_torn_backup_expires_nothing_and_names_the_line_to_write(stack, swarm):
    stack.up(APP % "", "data: {x-backup: {keep: 1}}")
    swarm("backups", "run")
    stack.files = {"vanished_files": 1, "why_torn": "The disk is full."}
    swarm("backups", "run")
    assert [bool(record.doubts) for record in stack.series.records] == [False, True]
    problem = stack.problems()["backup_doubtful"]
    assert "The disk is full." in problem.reason
    assert "x-backup: {consistency: stop}" in problem.remedy.cli

    stack.up(APP % "", "data: {x-backup: {keep: 1, consistency: live}}")
    swarm("backups", "run")
    assert not stack.requests[-1].of_one_moment
    assert not stack.problems()


def test_only_a_new_restore_after_needs_a_consistency(stack, swarm):
    automatic = "data: {x-backup: {restore_after: 10m%s}}"
    assert "add 'consistency: pause'" in stack.up(APP % "", automatic % "").err
    assert not stack.core.snapshot.services
    stack.set_version("0.7")
    assert stack.up(APP % "", automatic % "").code == 0
    stack.set_version("0.8")
    assert stack.up(APP % "", automatic % ", keep: 5").code == 0
    stack.files = {"changed_files": 1}
    swarm("backups", "run")
    assert not stack.restored().doubts
    assert stack.up(APP % "", automatic % ", consistency: live").code == 0
    assert swarm("service", "rollback", "-d", "shop_db").code == 0


@pytest.mark.parametrize(
    ("service", "others", "is_dump"),
    [
        (POSTGRES % "", "", True),
        ("image: 'postgres:18', volumes: ['data:/var/lib/postgresql']", "", True),
        ("image: redis, volumes: ['data:/data']", "", True),
        ("image: redis, volumes: ['data:/data']", "app: {image: app, volumes: ['data:/data']}", False),
        ("image: mariadb, volumes: ['data:/backups']", "", False),
        ("image: mongo, volumes: ['data:/data']", "", False),
        (POSTGRES % "" + ", environment: {PGDATA: /elsewhere}", "", False),
        (POSTGRES % "" + ", environment: {POSTGRES_INITDB_WALDIR: /wal}", "", False),
    ],
)
def test_a_known_database_gets_a_dump_of_the_volume_at_its_data_path(stack, swarm, service, others, is_dump):
    stack.up(service, others=others)
    swarm("backups", "run")
    assert [request.HasField("dump") for request in stack.requests] == [True] * is_dump + [False]
    assert bool(stack.restored().dump_id) == is_dump


def test_the_files_stand_in_for_a_dump_that_nobody_has_asked_for(stack, swarm):
    stack.up(POSTGRES % ", 'more:/more'", "data: {}, more: {}")
    stack.dump_error = "The password is wrong."
    assert swarm("backups", "run").code == 0
    assert not stack.restored().is_dump
    assert stack.restored().moment_id == stack.restored("shop_more").moment_id != ""
    assert not stack.problems()

    stack.up(POSTGRES % ", 'more:/more'", "data: {x-backup: postgres}, more: {}")
    failed = swarm("backups", "run")
    assert "The password is wrong." in failed.err
    assert (failed.code, failed.out.count("Backed up"), "shop_more" in failed.out) == (1, 1, True)


def test_a_dump_that_lacks_something_comes_with_the_files(stack, swarm, monkeypatch):
    monkeypatch.setattr("swarm_manager.relay.backup_files.node_repository", stack.node_repository)
    stack.up(POSTGRES % "", "data: {x-backup: {database: postgres, keep: 1}}")
    stack.dump_warnings = [LOSS]
    for _ in range(2):
        assert LOSS in swarm("backups", "run").err
    dump, files = stack.series.records
    assert (dump.snapshot_id, dump.is_dump, files.dump_id) == ("00000003", True, "00000003")
    assert stack.restored() == files
    assert stack.requests[-1].of_one_moment
    for path, record in ((b"dump", dump), (b"PG_VERSION", files)):
        assert plan_reading(stack.core.snapshot, stack.series, ReadBackupRequest(path=path), "").record == record


@pytest.mark.parametrize("automatic", ["", ", restore_after: 10m"])
def test_a_part_of_a_databases_files_does_not_make_up_for_its_dump(stack, swarm, automatic):
    volumes = f"data: {{x-backup: {{database: mysql{automatic}}}}}, wal: {{x-backup: false}}"
    stack.up("image: mariadb, volumes: ['data:/var/lib/mysql', 'wal:/wal']", volumes)
    stack.dump_warnings = [LOSS]
    assert "also writes shop_wal" in swarm("backups", "run").err
    assert list(stack.problems()) == ["backup_failed" if automatic else "backup_doubtful"]
    assert stack.series.records[-1].is_dump == bool(automatic)


def test_partial_dumps_take_the_place_of_no_whole_backup_and_expire_in_the_end():
    def staying(*kinds):
        records = [BackupRecord(snapshot_id=name, is_partial=name.startswith("partial")) for name in kinds]
        return staying_ids(records, BackupPolicy(keep={"last": 1}), 0, only_utc)

    assert staying("whole", "partial1", "partial2") == {"whole", "partial2"}
    assert staying("partial", "whole") == {"whole"}


def test_backups_that_someone_took_by_hand_outlast_the_implied_ones(stack, swarm):
    swarm("backups", "default", "--off")
    stack.up(APP % "")
    swarm("backups", "run", "shop_data")
    swarm("backups", "default", "--on")
    for _ in range(4):
        swarm("backups", "run")
    assert [int(record.snapshot_id) for record in stack.series.records] == [1, 3, 4, 5]


def test_large_data_are_backed_up_and_ask_for_a_decision(stack, swarm):
    stack.up(APP % "")
    stack.files = {"size_bytes": 21 * 10**9}
    swarm("backups", "run")
    assert "'x-backup: true'" in stack.problems()["backup_undecided"].remedy.cli
    assert stack.restored()
    stack.up(APP % "", "data: {x-backup: true}")
    assert not stack.problems()


def test_implied_backups_run_last_and_leave_a_place(stack):
    stack.leader.cancel()

    def ask(name, asked_s, *, implied):
        run = {"id": name, "asked_s": asked_s, "policy": {"implied": implied}}
        on_loop(stack.core.put, BackupSeries(id=name, spec={"annotations": {"name": name}}, run=run))

    for name in "abc":
        ask(name, 1, implied=True)
    assert list(backups_to_run(stack.core.snapshot, (), ())) == ["a", "b"]
    ask("marked", 2, implied=False)
    assert list(backups_to_run(stack.core.snapshot, ("a", "b"), ())) == ["a", "b", "marked"]
    assert list(backups_to_run(stack.core.snapshot, (), ())) == ["marked", "a"]


@pytest.mark.parametrize(("keys", "is_dump"), [("true", True), ("{keep: 14}", True), ("{consistency: live}", False)])
def test_a_known_database_keeps_its_dump_until_its_file_says_how_to_store_it(stack, swarm, keys, is_dump):
    stack.up(POSTGRES % "", f"data: {{x-backup: {keys}}}")
    swarm("backups", "run")
    assert bool(stack.restored().dump_id) == is_dump
    assert ("SWARM_GUESSED_DATABASE=1" in stack.requests[0].dump.env) == is_dump


@pytest.mark.parametrize(
    ("service", "is_loaded"), [(POSTGRES % "", True), ("image: mariadb, volumes: ['data:/var/lib/mysql']", False)]
)
def test_a_dump_is_loaded_over_its_files_unless_it_has_less_data(stack, swarm, service, is_loaded):
    stack.up(service)
    stack.dump_warnings = [LOSS]
    swarm("backups", "run")
    dump, files = stack.series.records
    assert loaded_dump(stack.series, files) == (dump if is_loaded else None)


def test_an_emptied_cache_leaves_the_uploads_good_and_get_names_what_it_passes_over(stack, swarm, monkeypatch):
    monkeypatch.setattr("swarm_manager.relay.backup_files.node_repository", stack.node_repository)
    stack.up(APP % ", 'cache:/cache'", "data: {}, cache: {}")
    stack.files = {"size_bytes": 10**6}
    swarm("backups", "run")
    as_usual = stack._snapshot

    def with_empty_cache(request):
        snapshot = as_usual(request)
        if request.volume == "shop_cache":
            snapshot.size_bytes = 10**4
        return snapshot

    stack._snapshot = with_empty_cache
    swarm("backups", "run")
    series = {name_of(one): one for one in stack.core.snapshot.backup_series.values()}
    assert stack.restored() == series["shop_data"].records[-1]
    (warning,) = plan_reading(stack.core.snapshot, series["shop_cache"], ReadBackupRequest(), "").warnings
    assert series["shop_cache"].records[-1].snapshot_id in warning


def test_the_files_of_a_running_redis_do_not_make_up_for_its_dump(stack, swarm):
    stack.up("image: redis, volumes: ['data:/data']")
    stack.dump_error = "The server refuses the login."
    assert "only in its memory" in swarm("backups", "run").err
    assert list(stack.problems()) == ["backup_doubtful"]


def test_a_restore_of_a_plain_database_loads_its_dump_and_needs_no_other_folder(stack, swarm):
    stack.up(POSTGRES % ", '/srv/dumps:/dumps'")
    swarm("backups", "run")
    dump, files = stack.series.records
    assert not files.doubts
    whole = swarm("backups", "restore", "shop_data", "--dry-run")
    assert (whole.code, whole.err) == (0, "")
    assert loaded_dump(stack.series, files) == dump


def test_the_size_of_a_database_is_that_of_its_dump_and_is_accepted_for_good(stack, swarm):
    stack.up(POSTGRES % "")
    sizes = {True: 10**6, False: 10**8}
    as_usual = stack._snapshot

    def sized(request):
        snapshot = as_usual(request)
        snapshot.size_bytes = sizes[request.HasField("dump")]
        return snapshot

    def is_doubted():
        swarm("backups", "run")
        return bool(stack.series.records[-1].doubts)

    stack._snapshot = sized
    assert not is_doubted()
    sizes[False] = 10**7
    assert not is_doubted()
    sizes[True] = 10**5
    assert is_doubted()
    assert swarm("backups", "accept", "shop_data").code == 0
    assert not is_doubted()
