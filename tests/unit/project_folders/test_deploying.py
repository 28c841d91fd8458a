"""Which form of a project's folder a deploy gives to a service."""

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.control_pb2 import StackChange
from swarm_api.kinds import CLUSTER, SERVICE
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.project_folders import first_volume
from swarm_manager.core.project_files.plan import plan_files
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.transaction import Transaction

from tests.unit.manager import test_compose_text

pytestmark = pytest.mark.long
cluster, stacks = test_compose_text.cluster, test_compose_text.stacks


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "shop").mkdir()
    return tmp_path / "shop"


@pytest.fixture
def project(folder):
    def conversion(mounts, files=(), **options):
        for name, text in dict(files).items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        services = ", ".join(f"{name}: {{image: app, volumes: [{mount}]}}" for name, mount in mounts.items())
        (folder / "compose.yaml").write_text(f"services: {{{services}}}")
        converted = convert(load([str(folder / "compose.yaml")], name="shop"), "shop", **options)
        converted.request.allow_mount_changes = False
        return converted

    return conversion


def container(cluster, name):
    return cluster.snapshot.named(SERVICE, f"shop_{name}").spec.task.container


def volumes(cluster, name):
    spec = container(cluster, name)
    return {mount.target: mount.source or first_volume(spec, mount) for mount in spec.mounts}


def sent(cluster, name, target):
    parts = archives_of(container(cluster, name))[target]
    archive = join(cluster.snapshot.configs[part.config_id].spec.data for part in parts)
    return {entry.path.decode(): entry.data for entry in archive.entries if not entry.is_folder}


def test_services_get_the_same_volumes_also_for_the_folders_inside(stacks, cluster, project):
    mounts = {"web": ".:/app, /app/modules", "job": ".:/code", "front": "./static:/s:ro, ./media:/m:ro"}
    converted = project(mounts, {"static/a.css": "css", "modules/m": "m", "blank": "", "__pycache__/a.pyc": "c"})
    assert not stacks.deploy(converted.request).warnings
    web, front = volumes(cluster, "web"), volumes(cluster, "front")
    assert web["/app"] == volumes(cluster, "job")["/code"]
    assert web["/app"].startswith("shop_project-")  # whatever its folder is called
    assert web["/app/static"] == front["/s"]
    assert web["/app/media"] == front["/m"]
    assert sent(cluster, "web", "/app").keys() == {"compose.yaml", "static/a.css", "modules/m", "blank"}
    again = stacks.deploy(project(mounts, {"__pycache__/a.pyc": "other"}).request)
    assert {change.action for change in again.changes} == {StackChange.ACTION_UNCHANGED}


@pytest.mark.parametrize("mount", ["./conf:/c:ro", "{type: bind, source: ./conf, target: /c, x-any-node: true}"])
def test_a_folder_that_is_not_kept_stays_read_only_files(stacks, cluster, project, mount):
    stacks.deploy(project({"web": mount}, {"conf/blank": ""}).request)
    assert not container(cluster, "web").mounts
    assert [config.spec.data for config in cluster.snapshot.configs.values()] == [b""]


def test_a_folder_with_backups_is_a_volume_for_all_from_the_start(stacks, cluster, project):
    mounts = {"db": "{type: bind, source: ./data, target: /d, x-backup: true}", "job": "./data:/d"}
    stacks.deploy(project(mounts, {"data/rows": "1"}).request)
    assert container(cluster, "db").mounts[0].source
    assert volumes(cluster, "db") == volumes(cluster, "job")
    assert sent(cluster, "db", "/d") == {"rows": b"1"}


def test_settings_that_are_missing_on_another_machine_are_not_taken_for_an_empty_folder(stacks, project, folder):
    stacks.deploy(project({"web": "./conf:/c"}, {"conf/app.ini": "a"}).request)
    (folder / "conf/app.ini").unlink()
    with pytest.raises(ClientError, match="missing or empty"):
        stacks.deploy(project({"web": "./conf:/c"}).request)


def test_an_empty_folder_gives_its_mode_and_its_absence_restarts_nothing(stacks, cluster, project, folder):
    (folder / "data").mkdir(mode=0o700)
    stacks.deploy(project({"db": "./data:/d"}).request)
    assert container(cluster, "db").mounts[0].volume_owner.mode == 0o700
    (folder / "data").rmdir()
    again = stacks.deploy(project({"db": "./data:/d"}).request)
    assert {change.action for change in again.changes} == {StackChange.ACTION_UNCHANGED}


def test_a_service_of_0_4_changes_only_with_consent(stacks, cluster, project, folder):
    (folder / "data").mkdir(mode=0o700)
    mounts = {"web": "./conf:/c, ./data:/d"}
    old = project(mounts, {"conf/blank": ""}).request
    del old.folder_mounts[:], old.sent_folders[:], old.configs[1:]
    old.configs[0].data = b"\n"  # as 0.4 has stored an empty file
    for old.services[0].task.container.user in ("earlier", ""):  # with a history, it may have run
        stacks.deploy(old)
    view = Transaction(cluster.snapshot)
    upgraded = copy_of(view.cluster)
    upgraded.services_of_0_4_until.FromSeconds(2**33)
    view.put(CLUSTER.number, upgraded)
    request = project(mounts).request
    latest = {"shop_web": container(cluster, "web")}
    kept = plan_files(view, request, latest, {}, is_rollback=False, needs_consent=True)
    assert kept.request.services == old.services
    assert kept.request.configs[0] == old.configs[0]
    assert "--allow-mount-changes" in kept.findings.warnings[0]
    request.allow_mount_changes = True
    changed = plan_files(view, request, latest, {}, is_rollback=False, needs_consent=False).request
    assert changed.services[0].task.container.mounts[-1].project_folder


def test_a_single_file_of_a_written_folder_is_called_a_copy(project):
    mounts = {"web": "./data:/data, .:/app", "other": "./data/users:/u:ro, ./site.conf:/c:ro"}
    warnings = project(mounts, {"data/users": "ann", "site.conf": "a"}).warnings
    assert sum("is a copy of your file" in warning for warning in warnings) == 1
