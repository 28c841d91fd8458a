"""`replicated: true` in `x-backup`, with the compose file of examples/postgres-ha and fake nodes."""

import shutil
import time

import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_manager.core.backups.doubts import has_other_data
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.state.objects import copy_of

from testbed.postgres_ha import EXAMPLE, LOGINS
from tests.unit.cli.test_backup_restores import shop as shop
from tests.unit.cli.test_scheduled_backups import until

pytestmark = pytest.mark.rest


@pytest.fixture
def deploy(cluster, swarm, tmp_path, monkeypatch):
    for login in LOGINS:
        monkeypatch.setenv(f"{login.upper()}_PASSWORD", "hush")
    for name in ("n2", "n3"):
        cluster.add_node(name)
    cluster.put(BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))
    file = shutil.copytree(EXAMPLE, tmp_path / "pg") / "compose.yaml"
    text = file.read_text().replace("  build: image\n", "")

    def run(old="", new=""):
        file.write_text(text.replace(old, new))
        return swarm("stack", "deploy", "-d", "-c", str(file), "shop")

    return run


@pytest.fixture
def series(deploy, cluster):
    """The example runs, and has one dump."""
    assert deploy().code == 0
    until(lambda: len(cluster.running("shop_db")) == 3)
    made = current_series(cluster.snapshot, the_copy(cluster), "series", int(time.time()) + 3600)  # nothing is due
    made.records.add(snapshot_id="dump", target_id="t1", taken_s=2, is_dump=True)
    cluster.put(made)
    return copy_of(cluster.snapshot.backup_series["series"])


def the_copy(cluster):
    (covered,) = (covered for covered in covered_copies(cluster.snapshot) if covered.policy)
    return covered


def test_the_example_deploys_without_a_warning(deploy):
    done = deploy()
    assert (done.code, done.err) == (0, "")


def test_backups_go_on_with_another_replica_and_a_lost_node_restores_nothing(series, cluster, shop):
    cluster.lose_node(series.spec.node_name)
    covered = the_copy(cluster)
    assert covered.copy.node_id != series.spec.node_id
    assert covered.series.id == series.id
    assert not has_other_data(series, covered.mark)
    assert not any("backups restore" in str(task.status) for task in cluster.tasks("shop_db"))
    assert shop.restore("--from-node", series.spec.node_name).code == 1
    assert shop.writes == []


def test_volume_ls_shows_the_one_backup_of_all_replicas(series, swarm):
    (row,) = (line for line in swarm("volume", "ls").out.splitlines() if line.startswith("shop_data"))
    assert "never" not in row


def test_a_restore_leaves_a_replica_alone_that_is_recreated(series, cluster, shop):
    cluster.lose_node("n2")
    said = shop.restore("--from-node", "n2").err
    assert "_etcd on n2 has no backup. Its replica starts empty on another node by itself" in said
    assert "volume rm" not in said


def test_a_backup_under_way_stays_with_its_replica(series, cluster):
    series.run.id = "run"
    cluster.put(series)
    cluster.lose_node(series.spec.node_name)
    assert the_copy(cluster).copy.node_id == series.spec.node_id


def test_a_dump_is_tested_alone_and_restored_through_a_running_replica(series, cluster, shop, swarm):
    assert swarm("backups", "test", "shop_data").code == 0
    assert "SWARM_TEST_RESTORE=1" in shop.staged.pop().loaders[0].task.spec.container.env
    cluster.lose_node(series.spec.node_name)
    running = {task.id for task in cluster.running("shop_db") if task.node_id != series.spec.node_id}
    assert shop.restore("shop_data").code == 0
    (written,) = shop.writes
    assert written.load.task_id in running
    assert shop.staged == []


def test_files_never_replace_those_of_one_replica(series, cluster, shop):
    series.records[0].is_dump = False
    cluster.put(series)
    assert "one replica's files" in shop.restore("shop_data").err


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("load: sh backup.sh load", "", "a 'load' that reaches all replicas"),
        ('test: "@daily"', "restore_after: 1h", "restore_after"),
        ("  data:\n", "  data:\n    name: 'data-{{.Task.Slot}}'\n", "without templates"),
    ],
)
def test_settings_that_cannot_work_are_refused(deploy, old, new, said):
    done = deploy(old, new)
    assert done.code == 1
    assert said in done.err


def test_with_all_replicas_lost_the_dump_goes_into_a_blank_stack(series, cluster, shop, swarm, deploy):
    for name in ("n1", "n2", "n3"):
        cluster.add_node(f"new-{name}")
        cluster.lose_node(name)
    assert "No replica of shop_data is left" in shop.restore("--all").err
    assert swarm("stack", "rm", "shop").code == 0
    removed = swarm("volume", "rm", "--force", "shop_data", "shop_etcd")
    assert removed.code == 0, removed.err
    assert deploy().code == 0
    until(lambda: len(cluster.running("shop_db")) == 3)
    assert has_other_data(series, the_copy(cluster).mark)
    assert shop.restore("shop_data").code == 0
