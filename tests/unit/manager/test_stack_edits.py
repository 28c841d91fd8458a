"""Editing a stack that was deployed from a folder, without that folder; plans, diffs and previews."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.from_text import from_text
from swarm_api.compose.load import load
from swarm_api.compose.selection import selected
from swarm_api.compose.used_variables import used_variables
from swarm_api.kinds import SERVICE, STACK
from swarm_api.objects_pb2 import Stack
from swarm_api.text.line_diff import line_diff
from swarm_manager.audit.records import of_write
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.control.compose_text import ComposeFileError
from swarm_manager.control.stack_source import deployed_stack
from swarm_manager.errors import VersionConflictError
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller
from swarm_manager.rpc.status import status_of
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.rest

SHOP = """\
services:
  web:
    image: web:${TAG:-latest}
    env_file: .env
    environment: {PASSWORD: "${PASSWORD:-changeme}", PASSED: null, MODE: "${MODE:-fast}"}
    secrets: [key, token]
    configs: [motd]
    volumes: [./site:/site, ./run.sh:/run.sh, ./data.d:/data, ./large:/large, "~/music:/music"]
  app:
    build: {context: ., args: {NPM: $NPM}}
  debug: {image: debug, profiles: [debug]}
  idle: {image: idle, profiles: [idle], environment: {A: $IDLE}}
secrets: {key: {file: key.txt}, token: {environment: TOKEN}}
configs: {motd: {file: motd.txt}}
"""
FILES = {
    "compose.yaml": SHOP,
    "prod.yaml": "services: {web: {labels: {stage: prod}}}",
    ".env": "TAG=1\nONLY_IN_FILE=yes\n",
    "key.txt": "private-key",
    "motd.txt": "hello",
    "site/index.html": "index",
    "site/css/a.css": "css",
    "run.sh": "true",
    "large/film": "x" * 21 * 2**20,
}
SHELL = {
    "PASSWORD": "a \"b\" $c \\n 'd' #e\nf",
    "PASSED": "on",
    **{name: f"private-{name}" for name in ("TOKEN", "NPM", "IDLE", "UNUSED")},
}


class Shop:
    """A project in a folder, and a cluster to deploy it to."""

    def __init__(self, folder):
        self.folder, self.cluster = folder, ServedCluster()
        self.rpcs = ControlRpcs(self.cluster)

    async def up(self, *services, shell=SHELL, records=True):
        paths = [str(self.folder / name) for name in ("compose.yaml", "prod.yaml")]
        project = load(paths, name="shop", profiles=["debug"], environ=shell)
        project = selected(project, services, with_dependencies=False) if services else project
        request = convert(project, "shop").request
        if records:
            request.used_variables.CopyFrom(used_variables(project))
        await self.rpcs.DeployStack(request)

    async def edited(self, old="", new="", files=None):
        begun = await self.rpcs.GetStackSource(api.GetRequest(id="shop"))
        texts = {file.path: file.text for file in begun.files} | (files or {})
        compose = {"keep_deployed": True, "files": [{"path": path, "text": text} for path, text in texts.items()]}
        return api.DeployStackRequest(name="shop", source=begun.source.replace(old, new), compose=compose, prune=True)

    async def plan(self, old="", new="", files=None):
        """Load the edit in this process, which is quicker than the manager's way."""
        loaded, warnings = from_text(await self.edited(old, new, files), deployed_stack(self.cluster.snapshot, "shop"))
        loaded.dry_run = True
        plan = await self.rpcs.DeployStack(loaded)
        plan.warnings.extend(warnings)
        return plan


@pytest.fixture
def shop(tmp_path):
    set_caller(LOCAL_ADMIN)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "run.sh").chmod(0o755)
    return Shop(tmp_path)


def lines(fields):
    return [(field.key, list(field.removed), list(field.added)) for field in fields]


def changed(response):
    return {change.name: lines(change.fields) for change in response.changes if change.action}


@pytest.mark.long
async def test_an_edit_changes_only_what_was_edited_also_the_second_time(shop):
    await shop.up()
    done = await shop.rpcs.DeployStack(await shop.edited("image: debug", "image: debug:2"))
    assert list(changed(done)) == ["shop_debug"]
    assert changed(await shop.plan()) == {}
    assert changed(await shop.plan("web:$", "web2:$")) == {"shop_web": [("image", ["web:1"], ["web2:1"])]}


async def test_only_variables_of_the_specs_are_kept_and_no_listing_has_them(shop):
    await shop.up()
    kept = shop.cluster.snapshot.named(STACK, "shop").variables
    assert (set(kept.values), kept.unset) == ({"TAG", "PASSWORD", "PASSED"}, ["MODE"])
    assert "private" not in str(deployed_stack(shop.cluster.snapshot, "shop"))
    assert not (await shop.rpcs.ListStacks(api.ListRequest())).stacks[0].stack.HasField("variables")


def test_the_audit_log_has_no_value_of_a_variable(shop):
    changes = ChangeSetBuilder()
    changes.create(Stack(id="s", annotations={"name": "shop"}, variables={"values": {"PASSWORD": "hunter2"}}))
    record = of_write(LOCAL_ADMIN, "DeployStack", changes.change_set, shop.cluster.snapshot, "m1")
    assert (b"variables" in record, b"hunter2" in record) == (True, False)


@pytest.mark.parametrize(("records", "said"), [(True, "but had"), (False, "but may have had")])
async def test_a_password_does_not_fall_back_to_its_default(shop, records, said):
    await shop.up(records=records)
    with pytest.raises(ComposeError, match=f"compose.yaml:5: The variable PASSWORD is not set, {said}"):
        await shop.plan(files={"deployed.env": ""})


async def test_a_mounted_project_folder_does_not_get_the_variables(shop):
    (shop.folder / "large/film").unlink()
    (shop.folder / "compose.yaml").write_text("services: {web: {image: web:$TAG, volumes: ['.:/www:ro']}}")
    await shop.up()
    assert changed(await shop.plan()) == {}


async def test_the_variables_of_an_env_file_outlast_an_edit_without_it(shop):
    sent = {".env": "TAG=1\nDB=${DB_PASSWORD:-changeme}\n"}
    (shop.folder / ".env").write_text(sent[".env"])
    await shop.up(shell=SHELL | {"DB_PASSWORD": "real"})
    await shop.rpcs.DeployStack(from_text(await shop.edited(), deployed_stack(shop.cluster.snapshot, "shop"))[0])
    assert changed(await shop.plan(files=sent)) == {}
    with pytest.raises(ComposeError, match="4: The variable DB_PASSWORD is not set"):
        await shop.plan(files=sent | {"deployed.env": "PASSWORD=a\nPASSED=b"})


async def test_a_new_variable_may_take_its_default(shop):
    await shop.up()
    assert list(changed(await shop.plan("image: debug", 'image: "debug:${NEW:-2}"'))) == ["shop_debug"]


async def test_variables_survive_a_partial_deploy_and_follow_a_rollback(shop):
    await shop.up()
    await shop.up("debug", shell={})
    assert changed(await shop.plan()) == {}
    await shop.up(shell=SHELL | {"PASSWORD": "other"})
    await shop.rpcs.RollbackStack(api.RollbackStackRequest(id="shop"))
    assert shop.cluster.snapshot.named(STACK, "shop").variables.values["PASSWORD"] == SHELL["PASSWORD"]


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("key.txt", "other.txt", "other.txt cannot be read"),
        ("env_file: .env", "env_file: other.env", "other.env cannot be read"),
        ("./run.sh", "./other.sh", "other.sh is not among the files"),
        ("context: .", "context: other", "nothing is built"),
    ],
)
async def test_a_changed_part_needs_its_file(shop, old, new, said):
    await shop.up()
    with pytest.raises(ComposeError, match=said):
        await shop.plan(old, new)


async def test_sent_files_replace_the_deployed_ones_and_lost_values_are_named(shop):
    await shop.up()
    plan = await shop.plan(files={"key.txt": "new", "run.sh": "false", "site/index.html": "new", ".env": "TAG=2"})
    names = {name.rpartition("-")[0] or name for name in changed(plan)}
    assert names == {"shop_key", "shop_web"}
    assert "Files that are new or changed: /run.sh." in plan.notes
    assert [key for key, *_ in changed(plan)["shop_web"]] == ["image", "environment", "configs"]
    assert "compose.yaml:2: services.web no longer has a value for ONLY_IN_FILE." in plan.warnings


@pytest.mark.long
async def test_a_pasted_file_reads_neither_the_managers_files_nor_its_environment(shop, monkeypatch):
    await shop.up()
    monkeypatch.setenv("OF_MANAGER", "private")
    monkeypatch.chdir(shop.folder)
    request = await shop.edited("image: debug", 'image: "debug${OF_MANAGER}", environment: [OF_MANAGER]')
    assert changed(await shop.rpcs.DeployStack(request)) == {}
    request.source = f"""\
include: [{shop.folder}/prod.yaml]
services:
  a: {{image: a, env_file: {shop.folder}/.env}}
  b: {{image: b, volumes: [./key.txt:/key]}}
  c: {{image: c, configs: [file, variable]}}
configs:
  file: {{file: {shop.folder}/key.txt}}
  variable: {{environment: OF_MANAGER}}
"""
    with pytest.raises(ComposeFileError) as refused:
        await shop.rpcs.DeployStack(request)
    assert {problem.line for problem in refused.value.detail.problems} == {1, 3, 4, 7, 8}


@pytest.mark.parametrize("text", ["x", "a long sentence " * 20, "é" * 100])
def test_errors_arrive_with_their_places_however_many_there_are(text):
    first = status_of(ComposeFileError([f"./conf/a.env:3:7: {text}"] * 100)).detail.problems[0]
    assert (first.file, first.line, first.column, first.text) == ("conf/a.env", 3, 7, text)


async def test_a_plan_names_what_needs_consent_apart_from_other_warnings(shop):
    await shop.up()
    plan = await shop.plan("./data.d:", "./fresh:")
    assert "/data" in plan.objections[0]
    assert not any("refused" in remark.text or remark.text in plan.objections for remark in plan.remarks)


async def test_a_plan_is_void_after_another_deploy(shop):
    await shop.up()
    request = api.DeployStackRequest(name="shop", source="services: {web: {image: web}}")
    request.stack_version = (await shop.plan()).stack_version
    await shop.up(shell=SHELL | {"TAG": "2"})
    with pytest.raises(VersionConflictError, match="plan again"):
        await shop.rpcs.DeployStack(request)


async def test_histories_say_what_changed(shop):
    await shop.up()
    (shop.folder / "compose.yaml").write_text(SHOP.replace("image: debug", "image: debug:2"))
    (shop.folder / "key.txt").write_text("new")
    await shop.up()
    image = [("image", ["debug"], ["debug:2"])]
    diff = await shop.rpcs.GetStackDiff(api.GetStackDiffRequest(id="shop", revision=2))
    assert changed(diff) == {"shop_debug": image, "shop_key": []}
    assert "+  debug: {image: debug:2, profiles: [debug]}" in diff.source_diff
    history = await shop.rpcs.GetServiceHistory(api.GetRequest(id="shop_debug"))
    assert lines(history.versions[0].changed) == image
    assert lines(history.rollback) == lines(history.versions[1].rollback) == [("image", ["debug:2"], ["debug"])]


def test_a_costly_diff_is_coarser_but_still_right():
    signs = [line[0] for line in line_diff("#\n\n" * 500, "#\n" * 199)]
    assert signs.count("+") > 0
    assert signs.count("-") - signs.count("+") == 1000 - 199


async def test_the_preview_of_a_removal_removes_nothing(shop):
    await shop.up()
    preview = await shop.rpcs.RemoveStack(api.RemoveStackRequest(id="shop", remove_volumes=True, dry_run=True))
    assert not shop.cluster.snapshot.named(SERVICE, "shop_web").pending_delete
    assert preview == await shop.rpcs.RemoveStack(api.RemoveStackRequest(id="shop", remove_volumes=True))
