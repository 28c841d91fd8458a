"""People see and name an anonymous volume as its service and path. Scripts keep the engine's digits."""

import json
import shutil
import tempfile

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import VOLUME
from swarm_api.specs_pb2 import ServiceSpec
from swarm_manager.core.data.shown_names import backup_name, in_words, spell_out
from swarm_manager.core.state.objects import copy_of

pytestmark = pytest.mark.long

FIRST, SECOND, FORMER = "a" * 64, "b" * 64, "c" * 64


@pytest.fixture(autouse=True)
def _app(cluster, swarm):
    cluster.add_node("n2")
    assert swarm("service", "create", "--name", "app", "--replicas", "2", "app").code == 0
    for task in cluster.tasks("app"):
        name = FIRST if task.slot == 1 else SECOND
        task.status.container.anonymous_volumes.add(name=name, target="/data", has_data=True)
        cluster.put(task)
    cluster.run()


def test_tables_have_service_and_path_and_scripts_the_digits(swarm):
    assert [line.split()[0] for line in swarm("volume", "ls").out.splitlines()[1:]] == ["app:/data", "app.2:/data"]
    assert swarm("volume", "ls", "-q").out.split() == [FIRST, SECOND]
    assert swarm("volume", "ls", "--format", "{{.Name}}").out.split() == [FIRST, SECOND]


@pytest.mark.parametrize(
    ("written", "name"), [("app:/data", FIRST), ("app.1:/data/", FIRST), ("app.2:/data", SECOND), (SECOND, SECOND)]
)
def test_commands_take_either_name(swarm, written, name):
    (volume,) = json.loads(swarm("volume", "inspect", "--format", "json", written).out)
    assert volume["spec"]["annotations"]["name"] == name


def test_a_restore_takes_service_and_path_too(swarm, tmp_path):
    archive = shutil.make_archive(tmp_path / "backup", "gztar", tempfile.mkdtemp(dir=tmp_path))
    by_name, by_digits = (swarm("volume", "restore", name, archive).err for name in ("app:/data", FIRST))
    assert "app.1" in by_name
    assert by_name == by_digits
    assert "no volume 'app:/other'" in swarm("volume", "restore", "app:/other", archive).err


def test_a_refusal_names_service_and_path(swarm):
    refused = swarm("volume", "rm", FIRST)
    assert refused.code == 1
    assert "app:/data" in refused.err


def test_a_former_volume_keeps_its_digits_so_that_advice_cannot_reach_the_present_one(cluster):
    former = copy_of(cluster.get(VOLUME, FIRST))
    former.id, former.spec.annotations.name, former.anonymous.heir = "former", FORMER, ""
    cluster.put(former)
    assert in_words(cluster.snapshot, f"rm {FORMER}, not {FIRST}.") == f"rm {FORMER}, not app:/data."


@pytest.mark.parametrize("sentence", [f"'docker volume rm {FIRST}' there", f"/var/lib/docker/volumes/{FIRST}/_data"])
def test_the_digits_stay_where_only_they_work(cluster, sentence):
    assert in_words(cluster.snapshot, sentence) == sentence


def test_digits_tell_nothing_to_one_who_may_not_see_the_volume(cluster):
    assert in_words(cluster.snapshot, FIRST, lambda _: False) == FIRST


def test_backups_of_a_deleted_volume_have_the_name_too(cluster, swarm):
    spec = {"annotations": {"name": FORMER}, "owner": "db", "users": ["db/1"], "anonymous_target": "/rows"}
    cluster.put(BackupSeries(id="series", spec=spec))
    assert backup_name(cluster.snapshot, "db:/rows", lambda _: True) == FORMER
    assert "db:/rows" in swarm("backups", "ls").out
    assert swarm("backups", "ls", "-q").out.split() == [FORMER]
    assert swarm("backups", "ls", "db:/rows").code == 0
    assert swarm("backups", "ls", "db:/other").code == 1


def test_scaling_down_says_what_goes_out_of_sight(swarm):
    said = swarm("service", "scale", "app=1").err
    assert "do not see what the removed ones wrote to app.2:/data" in said
    assert "app:/data" not in said


def test_the_name_of_a_container_is_not_taken_for_that_of_a_volume(cluster):
    spec = ServiceSpec(task={"standalone": {"shown_name": "web"}})
    spell_out(cluster.snapshot, spec)
    assert spec.task.standalone.shown_name == "web"
