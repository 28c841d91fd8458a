"""Large mounted files, from a project's folder into the state."""

import os
from random import Random

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.compose.convert import convert
from swarm_api.compose.from_text import from_text
from swarm_api.compose.load import load
from swarm_api.control_pb2 import DeployStackRequest, StackChange
from swarm_api.defaults import STACK_HISTORY_LIMIT
from swarm_api.kinds import SERVICE
from swarm_api.spec.archives import archives_of, join
from swarm_api.types_pb2 import FileArchive, Mount
from swarm_manager.control.compose_text import ComposeLoader
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.manager import test_compose_text

pytestmark = [pytest.mark.long, pytest.mark.rest]
cluster, stacks = test_compose_text.cluster, test_compose_text.stacks

FILE = "services: {web: {image: web, volumes: ['./site:/site', './key:/key:ro', /cache]}}"


def content(version):
    return Random(version).randbytes(600_000)


@pytest.fixture
def project(tmp_path):
    (tmp_path / "site/empty").mkdir(parents=True, mode=0o700)
    (tmp_path / "compose.yaml").write_text(FILE)
    (tmp_path / "key").write_text("key")
    (tmp_path / "key").chmod(0o644)
    os.chown(tmp_path / "key", os.getuid() or 999, -1)

    def request(version=0, **options):
        (tmp_path / "site/big").write_bytes(content(version))
        return convert(load([str(tmp_path / "compose.yaml")], name="shop"), "shop", **options).request

    return request


def mounted(cluster):
    view = cluster.snapshot
    parts = archives_of(view.named(SERVICE, "shop_web").spec.task.container)["/site"]
    return join(view.configs[part.config_id].spec.data for part in parts).entries[1].data


def test_parts_are_kept_for_rollbacks_and_no_longer(stacks, cluster, project):
    for version in range(STACK_HISTORY_LIMIT + 2):
        stacks.deploy(project(version))
    assert len(cluster.snapshot.configs) == 1 + 3 * STACK_HISTORY_LIMIT
    stacks.rollback("shop", 3)
    assert mounted(cluster) == content(2)
    stacks.remove("shop")
    assert len(cluster.snapshot.configs) == 1 + 3  # git does not have the last files, so they stay with their record


def test_a_plan_and_a_refused_deploy_store_nothing(stacks, cluster, project):
    stacks.deploy(project(dry_run=True))
    request = project()
    request.services[0].task.container.secrets.add(secret_name="absent")
    with pytest.raises(ClientError, match="absent"):
        stacks.deploy(request)
    assert not cluster.snapshot.configs


def test_a_stack_of_an_earlier_release_changes_only_with_consent(stacks, cluster, project, tmp_path):
    old = project()
    container = old.services[0].task.container
    del container.configs[:-1], old.configs[1:], old.folder_mounts[:], old.sent_folders[:]
    container.mounts.insert(0, Mount(type=Mount.TYPE_BIND, source=str(tmp_path / "site"), target="/site"))
    key = old.services[0].task.container.configs[0].target
    key.uid = key.gid = "0"
    for old.services[0].task.container.user in ("earlier", ""):  # with a history, it may have run
        stacks.deploy(old)
    request = project()
    response = stacks.deploy(request)
    assert {change.action for change in response.changes} == {StackChange.ACTION_UNCHANGED}
    assert "keeps the node's" in response.warnings[0]
    assert len(cluster.snapshot.configs) == 1
    request.allow_mount_changes = True
    stacks.deploy(request)
    assert mounted(cluster) == content(0)


def test_an_edit_keeps_files_owners_and_modes(project):
    deployed = project()
    edited, _ = from_text(DeployStackRequest(name="shop", source=FILE, compose={"keep_deployed": True}), deployed)
    assert edited.services == deployed.services
    assert edited.services[0].task.container.configs[-1].target.uid == str(os.getuid() or 999)


@pytest.mark.soak
async def test_thousands_of_files_come_with_a_text(cluster):
    set_caller(LOCAL_ADMIN)
    files = [{"path": f"site/{number}", "data": os.urandom(2000)} for number in range(9900)]
    request = DeployStackRequest(name="shop", source=FILE, compose={"files": [*files, {"path": "key"}]})
    loaded, _ = await ComposeLoader(cluster).load(request)
    assert len(join(part.data for part in loaded.configs[1:]).entries) == 9901


@pytest.mark.parametrize("path", [b"../out", b"/out", b"in/../../out", b""])
def test_a_path_outside_its_archive_is_refused(path):
    with pytest.raises(ValueError, match="leaves"):
        join([FileArchive(entries=[{"is_folder": True}, {"path": path}]).SerializeToString()])
