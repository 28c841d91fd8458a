"""A backup goes into a new volume, or into one of another stack."""

import time

import pytest
from swarm_api.kinds import VOLUME, name_of
from swarm_api.spec._server_dumps import FOREIGN_DUMP
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.backup_runner import BackupRunner
from swarm_manager.rpc.auth import USER, Caller

from tests.unit.cli.test_backup_restores import DUMP, FILE
from tests.unit.cli.test_scheduled_backups import until
from tests.unit.served_cluster import Server

INTO = ("shop_data", "--into", "stage_data")


def deploy_staging(shop, backup="false", text=FILE):
    shop.path.write_text((text % (backup, "false")).replace("image: db", "image: db, environment: [STAGE=1]"))
    deployed = shop.swarm("stack", "deploy", "-d", "-c", str(shop.path), "stage")
    assert deployed.code == 0, deployed.err


def staging_series(shop):
    (series,) = (one for one in shop.core.snapshot.backup_series.values() if name_of(one) == "stage_data")
    return series


def restores(shop):
    return [request for request in shop.staged if not request.is_test]


def mounted(request):
    return [mount.source for mount in request.loaders[0].task.spec.container.mounts]


@pytest.mark.parametrize("backup", ["postgres", DUMP])
def test_a_dump_is_loaded_into_the_new_volume_while_its_service_runs_on(shop, cluster, backup):
    shop.start(backup)
    tasks = [task.id for task in cluster.running("shop_db")]
    assert shop.restore("shop_data", "--as", "shop_look").code == 0
    (request,) = restores(shop)
    assert [(part.volume, part.HasField("load")) for part in request.parts] == [("shop_look", True)]
    assert (mounted(request), request.companions, request.borrowed) == (["shop_look", "shop_logs"], [], ["shop_logs"])
    assert [task.id for task in cluster.running("shop_db")] == tasks
    assert [copy.node_id for copy in cluster.get(VOLUME, "shop_look").data] == [shop.old]


@pytest.mark.parametrize("obstacle", ["no service", "live", "not finalized"])
def test_a_dump_that_nothing_can_load_makes_no_volume(shop, cluster, swarm, obstacle):
    shop.start(DUMP)
    if obstacle == "no service":
        assert swarm("service", "rm", "shop_db").code == 0
    elif obstacle == "not finalized":
        earlier = copy_of(cluster.snapshot.cluster)
        earlier.version = "0.7"
        cluster.put(earlier)
    refused = shop.restore("shop_data", "--as", "shop_look", *(["--live"] if obstacle == "live" else []))
    assert (refused.code, restores(shop), shop.series.restore.id) == (1, [], "")
    assert "swarm-cli backups get shop_data dump --raw --snapshot newer" in refused.err


@pytest.mark.parametrize("backup", ["false", "postgres"])
def test_staging_loads_the_dump_with_its_own_service_and_production_does_not_change(shop, cluster, swarm, backup):
    shop.start("postgres")
    deploy_staging(shop, backup)
    before, tasks = shop.series.restore, [task.id for task in cluster.running("shop_db")]
    assert (swarm("backups", "restore", *INTO).code, restores(shop)) == (1, [])
    restored = shop.restore(*INTO)
    assert restored.code == 0, restored.err
    (request,) = restores(shop)
    (part,) = request.parts
    assert (part.volume, part.repository.path) == ("stage_data", shop.series.spec.repository)
    assert (part.snapshot.id, request.keeps_old_files, FOREIGN_DUMP in part.load.env) == ("newer", True, True)
    assert (mounted(request), request.companions) == (["stage_data", "stage_logs"], ["stage_logs"])
    assert "STAGE=1" in request.loaders[0].task.spec.container.env
    assert (shop.series.restore, [task.id for task in cluster.running("shop_db")]) == (before, tasks)
    assert cluster.running("stage_db")


def test_a_volume_that_production_shares_is_neither_stopped_nor_replaced(shop, cluster):
    shop.start("postgres")
    deploy_staging(shop, text=FILE.replace("logs: {x-backup: %s}", "logs: {name: shop_logs, external: true}") + "#%s")
    assert "Restored" in shop.restore(*INTO).out
    assert (restores(shop)[-1].companions, restores(shop)[-1].borrowed, shop.running) == ([], ["shop_logs"], [1])


def test_files_replace_those_of_staging_after_a_word_on_passwords(shop):
    shop.start()
    deploy_staging(shop)
    assert "passwords" in shop.restore(*INTO, "--at", "90m").err
    assert [(part.volume, part.snapshot.id, part.replace) for part in shop.writes] == [("stage_data", "older", True)]
    assert restores(shop)[0].keeps_old_files


def test_the_files_of_a_database_never_bring_its_passwords(shop, cluster):
    shop.start("postgres")
    deploy_staging(shop)
    series = copy_of(shop.series)
    series.records[-1].is_dump = False
    cluster.put(series)
    assert "--snapshot older" in shop.restore(*INTO).err
    assert shop.restore(*INTO, "--snapshot", "newer").code == 1
    assert shop.restore(*INTO, "--last-good").code == 0
    assert [part.snapshot.id for part in shop.writes] == ["older"]


def test_of_files_that_were_stored_beside_a_dump_the_dump_is_taken(shop, cluster):
    shop.start("postgres")
    deploy_staging(shop)
    series = copy_of(shop.series)
    series.records[-1].is_dump, series.records[-1].dump_id = False, "older"
    cluster.put(series)
    assert shop.restore(*INTO).code == 0
    assert [part.snapshot.id for part in shop.writes] == ["older"]


@pytest.mark.parametrize(("backup", "why"), [("postgres", "runs redis"), ("true", "its passwords")])
def test_a_database_without_backups_is_known_by_its_image(shop, backup, why):
    shop.start(backup)
    deploy_staging(shop, text=FILE.replace("image: db", "image: redis"))
    assert why in shop.restore(*INTO).err
    assert not shop.writes


def test_a_failure_is_one_of_staging_which_runs_again(shop, cluster):
    shop.start("postgres")
    deploy_staging(shop)
    shop.fails = lambda request: request.volume == "stage_data"
    assert "No data were changed" in shop.restore(*INTO).err
    assert (shop.swaps, shop.series.restore.id) == (0, "")
    until(lambda: cluster.running("stage_db"))


def test_the_series_of_a_volume_without_backups_lasts_for_its_restore(shop, cluster, swarm):
    shop.start("postgres")
    deploy_staging(shop)
    shop.hangs = True
    assert shop.restore(*INTO, "-d").code == 0
    decided = BackupRunner(cluster, shop, shop, time.time)._decide(cluster.snapshot, [], set())
    assert staging_series(shop).id not in {change.id for change in decided.change_set.changes}
    assert "under way" in shop.restore(*INTO).err
    assert "Cancelled the restore of stage_data" in swarm("backups", "cancel", "stage_data").out


@pytest.mark.parametrize(
    ("ours", "theirs", "words", "why"),
    [
        ("postgres", "redis", "stage_data", "runs redis"),
        (DUMP, "postgres", "stage_data", "the x-backup that has made it"),
        (DUMP, "false", "stage_data", "the x-backup that has made it"),
        ("true", "postgres", "stage_data", "its passwords"),
        ("postgres", "false", "shop_data", "leave out --into"),
        ("postgres", "false", "shop_logs", "has both"),
        ("postgres", "false", "stage_date", "no volume"),
        ("postgres", "false", "stage_data --node n1", "name the copy"),
        ("postgres", "false", "stage_data --as shop_look", "no new name"),
    ],
)
def test_what_cannot_work_is_refused_before_any_change(shop, ours, theirs, words, why):
    shop.start(ours)
    deploy_staging(shop, theirs)
    assert why in shop.restore("shop_data", "--into", *words.split()).err
    assert not any(series.restore.id for series in shop.core.snapshot.backup_series.values())


def test_a_dump_needs_a_service_that_has_the_volume(shop, swarm):
    shop.start("postgres")
    deploy_staging(shop)
    assert swarm("service", "rm", "stage_db").code == 0
    assert "deploy its stack" in shop.restore(*INTO).err


@pytest.mark.parametrize(
    ("shop_role", "stage_role", "is_allowed"),
    [
        ("deployer", "", False),
        ("", "deployer", False),
        ("viewer", "deployer", False),
        ("deployer", "viewer", False),
        ("deployer", "deployer", True),
    ],
)
def test_it_needs_the_rights_on_both_volumes(shop, cluster, swarm, tmp_path, shop_role, stage_role, is_allowed):
    async def authenticate(peer):
        return Caller(USER, "ann")

    shop.start("postgres")
    deploy_staging(shop)
    assert swarm("user", "create", "ann", "--role", "viewer", "--namespace", "blog").code == 0
    for role, namespace in ((shop_role, "shop"), (stage_role, "stage")):
        if role:
            assert swarm("user", "update", "ann", "--role-add", role, "--namespace", namespace).code == 0
    (tmp_path / "ann").mkdir()
    server = Server(cluster, f"unix:{tmp_path}/ann/manager.sock", authenticate=authenticate)
    try:
        codes = [
            swarm("--run-dir", str(tmp_path / "ann"), "backups", "restore", *INTO, flag).code
            for flag in ("--dry-run", "--yes")
        ]
    finally:
        server.stop()
    assert (codes, bool(shop.writes)) == ([0, 0] if is_allowed else [1, 1], is_allowed)


@pytest.mark.parametrize(
    ("words", "base"),
    [((), "files"), (("--snapshot", "files"), "files"), (("--as", "copy"), "files"), (("--snapshot", "newer"), "")],
)
def test_a_dump_is_loaded_over_its_files_unless_it_is_named(shop, cluster, words, base):
    shop.start("postgres", "false")
    series = copy_of(shop.series)
    dump = series.records[-1]
    series.records.add(
        snapshot_id="files", target_id="t1", taken_s=dump.taken_s, dump_id="newer", database="DATABASE_POSTGRES"
    )
    cluster.put(series)
    done = shop.restore("shop_data", *words)
    assert done.code == 0, done.err
    (part,) = restores(shop)[0].parts
    assert (part.snapshot.id, part.base.id, part.HasField("load")) == ("newer", base, True)
