"""`restart` and `start` bring edited files, as docker compose's bind mounts do, and nothing else of the project."""

import shutil
from functools import partial

import pytest
import yaml
from swarm_api.client.errors import InvalidRequestError
from swarm_api.client.resources import change_request
from swarm_api.compose.outline import outline_of
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import STACK
from swarm_api.project._with_files import change_with_files
from swarm_api.project.progress import ignore
from swarm_api.spec.archives import archives_of, join
from swarm_api.types_pb2 import TASK_STATE_COMPLETE

from tests.unit.previous_release import set_cluster_version
from tests.unit.project_folders.world import BROKEN, LARGE, Checkout, bind, change, is_unchanged, make_large
from tests.unit.served_cluster import on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]

MANY = {f"conf/{number}": "" for number in range(60)}
FORMS = {
    "single file": ("./conf/a:/conf/a:ro", {}),
    "writable file": ("./conf/a:/conf/a", {}),
    "small copies": ("./conf:/conf:ro", {}),
    "archive": ("./conf:/conf:ro", MANY),
    "writable": ("./conf:/conf", {}),
}
each_form = pytest.mark.parametrize(("mount", "more"), FORMS.values(), ids=FORMS)


def act(world, checkout, action="restart", services=()):
    project = world.project(checkout)
    options = {"stack": "shop", "grace_s": None, "file": outline_of(project), "as_compose": True, "keep_finished": True}
    plain = partial(world.client.services.change, action, services, **options)
    outcome = change_with_files(world.client, project, change_request(action, services, **options), plain, ignore)
    world.cluster.run(120)
    return outcome


def seen(world, service="web"):
    """Return the files that the service's running task has been sent."""
    container, configs = task(world, service).spec.container, world.cluster.snapshot.configs
    files = {one.target.name: configs[one.config_id].spec.data for one in container.configs if not one.archive_part}
    for target, parts in archives_of(container).items():
        entries = (
            one for one in join(configs[part.config_id].spec.data for part in parts).entries if not one.is_folder
        )
        files |= {f"{target}/{entry.path.decode()}".rstrip("/"): entry.data for entry in entries}
    return {path: data.decode() for path, data in files.items() if data}


def task(world, service="web"):
    return world.cluster.running(f"shop_{service}")[0]


def task_ids(world, service):
    return set(world.cluster.snapshot.tasks_of_service(world.cluster.service(f"shop_{service}").id))


def project(world, services, files):
    checkout = Checkout(world.root / "mine", services, None).edit(files)
    world.up(checkout)
    return checkout


@each_form
def test_a_restart_brings_the_edit_and_no_change_of_the_compose_file(world, mount, more):
    mine = project(world, {"web": {"volumes": [mount]}}, {"conf/a": "old", "new/b": "new", **more})
    earlier = task_ids(world, "web")
    mine.edit({"conf/a": "new"}).compose(
        {"web": {"image": "other", "environment": {"A": "a"}, "scale": 2, "volumes": [mount, "./new:/new"]}}
    )
    assert not act(world, mine).left_behind
    assert seen(world) == {"/conf/a": "new"}
    assert len(task_ids(world, "web") - earlier) == 1
    mine.compose({"web": {"volumes": [mount]}})
    assert is_unchanged(world.up(mine))


@each_form
def test_without_an_edit_only_the_tasks_change(world, mount, more):
    mine = project(world, {"web": {"volumes": [mount]}}, {"conf/a": "old", **more})
    before, stack, old = world.cluster.service("shop_web"), world.cluster.snapshot.named(STACK, "shop"), task(world)
    outcome = act(world, mine)
    after = world.cluster.service("shop_web")
    assert (outcome.left_behind, outcome.response.warnings) == ("", [])
    assert (after.spec, after.container_generation) == (before.spec, before.container_generation)
    assert task(world).id != old.id
    assert world.cluster.snapshot.named(STACK, "shop") == stack


@pytest.mark.parametrize("mode", [":ro", ""])
def test_files_are_added_and_deleted(world, mode):
    mine = project(world, {"web": {"volumes": [f"./conf:/conf{mode}"]}}, {"conf/a": "a"})
    act(world, mine.edit({"conf/a": None, "conf/b": "b"}))
    assert seen(world) == {"/conf/b": "b"}
    assert is_unchanged(world.up(mine))


def test_an_empty_folder_gets_its_first_file(world):
    mine = project(world, {"web": {"volumes": ["./conf:/conf"]}}, {})
    assert not act(world, mine.edit({"conf/a": "a"})).left_behind
    assert world.files("/conf") == {"a": "a"}


def test_what_containers_have_written_stays(world):
    mine = world.checkout("mine", {"code": "1"})
    world.up(mine)
    world.write({"upload": "x"})
    assert not act(world, mine.edit({"code": "2"})).left_behind
    assert world.files() == {"code": "2", "upload": "x"}


def test_a_conflict_restarts_what_is_deployed(world):
    mine = world.checkout("mine", {"code": "1", "settings": "1"})
    world.up(mine)
    world.write({"settings": "theirs"})
    old = task(world).id
    left_behind = act(world, mine.edit({"code": "2", "settings": "2"})).left_behind
    assert ("/app/settings" in left_behind, "x-files" in left_behind, task(world).id != old) == (True, True, True)
    assert world.files() == {"code": "1", "settings": "theirs"}


def test_changed_large_data_arrive_without_a_key(world):
    mine = Checkout(world.root / "mine", {"web": {"volumes": ["./models:/models"]}}, None)
    make_large(mine.folder / "models/large")
    world.up(mine)
    with (mine.folder / "models/large").open("a") as file:
        file.write("more")
    assert not act(world, mine).left_behind
    assert (world.folder("/models") / "large").stat().st_size == (mine.folder / "models/large").stat().st_size


def test_large_data_are_uploaded(world):
    mine = project(world, {"web": {"volumes": [bind("./models", "/models", "checkout")]}}, {"models/a": "a"})
    make_large(mine.folder / "models/large")
    assert not act(world, mine).left_behind
    assert world.files("/models") == {"a": "a", "large": LARGE}
    spec = world.cluster.service("shop_web").spec
    assert not act(world, mine).left_behind
    assert world.cluster.service("shop_web").spec == spec


@each_form
def test_other_users_of_a_file_keep_running_until_their_own_restart(world, mount, more):
    services = {"web": {"volumes": [mount]}, "worker": {"volumes": [mount]}}
    mine = project(world, services, {"conf/a": "old", **more})
    worker = task(world, "worker").id
    act(world, mine.edit({"conf/a": "new"}), services=["web"])
    world.client.services.scale("shop_worker", 1)
    world.cluster.run(120)
    assert (seen(world)["/conf/a"], task(world, "worker").id) == ("new", worker)
    act(world, mine, services=["worker"])
    assert seen(world, "worker")["/conf/a"] == "new"
    assert is_unchanged(world.up(mine))


def test_a_start_brings_files_only_to_what_it_starts(world):
    mounts = {"volumes": ["./a:/a:ro"]}
    needs = {"depends_on": {"web": {"condition": "service_started", "restart": True}}}
    mine = project(world, {"web": mounts, "worker": mounts | needs}, {"a": "old"})
    world.client.services.change("stop", ["web"], stack="shop")
    world.cluster.run(120)
    worker = task(world, "worker").id
    assert not act(world, mine.edit({"a": "new"}), "start").left_behind
    assert (seen(world), task(world, "worker").id) == ({"/a": "new"}, worker)


def test_a_finished_migration_does_not_run_for_an_edit(world):
    mounts = {"volumes": ["./a:/a:ro"]}
    needs = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    mine = project(world, {"migrate": mounts, "web": mounts | needs}, {"a": "old"})
    on_loop(world.cluster.core.end_task, task(world, "migrate"), TASK_STATE_COMPLETE)
    world.cluster.run(120)
    runs = task_ids(world, "migrate")
    act(world, mine.edit({"a": "new"}))
    assert (seen(world), task_ids(world, "migrate")) == ({"/a": "new"}, runs)
    act(world, mine, services=["migrate"])
    assert seen(world, "migrate") == {"/a": "new"}


@pytest.mark.parametrize("mode", [{"deploy": {"mode": "replicated-job"}}, {"x-schedule": "0 0 1 1 *"}])
def test_a_named_job_runs_once_with_the_edit(world, mode):
    mine = project(world, {"job": {"volumes": ["./a:/a:ro"], **mode}}, {"a": "old"})
    for running in world.cluster.running("shop_job"):
        on_loop(world.cluster.core.end_task, running, TASK_STATE_COMPLETE)
    world.cluster.run(120)
    runs = task_ids(world, "job")
    assert not act(world, mine.edit({"a": "new"}), services=["job"]).left_behind
    assert (seen(world, "job"), len(task_ids(world, "job") - runs)) == ({"/a": "new"}, 1)


def test_a_second_restart_cures_a_broken_edit(world):
    mine = world.checkout("mine", {"code": "1"}, deploy={"update_config": {"failure_action": "pause"}})
    world.up(mine)
    act(world, mine.edit({"code": BROKEN}))
    assert not act(world, mine.edit({"code": "2"})).left_behind
    assert world.files() == {"code": "2"}


def test_a_start_cures_a_service_that_keeps_failing(world):
    mine = world.checkout("mine", {"code": BROKEN})
    world.up(mine)
    assert not act(world, mine.edit({"code": "2"}), "start").left_behind
    assert world.files() == {"code": "2"}


def test_a_rollback_undoes_the_edit(world):
    mine = project(world, {"web": {"volumes": ["./a:/a:ro"]}}, {"a": "old"})
    act(world, mine.edit({"a": "new"}))
    world.rollback()
    assert seen(world) == {"/a": "old"}


def test_a_config_arrives_if_it_is_a_file(world):
    mine = Checkout(world.root / "mine", {}, None)

    def write(text):
        configs = {"file": {"file": "./a"}, "inline": {"content": text}}
        services = {"web": {"image": "app", "configs": list(configs)}}
        mine.edit({"a": text, "compose.yaml": yaml.safe_dump({"services": services, "configs": configs})})

    write("old")
    world.up(mine)
    write("new")
    act(world, mine)
    assert seen(world) == {"/file": "new", "/inline": "old"}


@pytest.mark.parametrize("mounts", [["./other:/conf:ro"], ["./conf:/conf:ro", "/conf/inner"], []])
def test_other_mounts_in_the_file_take_no_file_away(world, mounts):
    files = {"conf/a": "a", "conf/inner/b": "b", "other/a": "other"}
    mine = project(world, {"web": {"volumes": ["./conf:/conf:ro"]}}, files)
    mine.compose({"web": {"volumes": mounts}})
    assert not act(world, mine).left_behind
    assert seen(world) == {"/conf/a": "a", "/conf/inner/b": "b"}


def test_an_edit_makes_no_mount_writable(world):
    mine = project(world, {"web": {"volumes": ["./conf:/conf:ro"]}}, {"conf/a": "old"})
    mine.edit({"conf/a": "new"}).compose({"web": {"volumes": ["./conf:/conf"]}})
    assert "/conf/a" in act(world, mine).left_behind
    assert not task(world).spec.container.mounts


@each_form
def test_another_checkout_restarts_what_is_deployed(world, mount, more):
    mine = project(world, {"web": {"volumes": [mount]}}, {"conf/a": "old", **more})
    clone = Checkout(world.root / "clone", {}, None)
    shutil.copytree(mine.folder, clone.folder, dirs_exist_ok=True, copy_function=shutil.copy)
    (clone.folder / "conf/a").chmod(0o664)
    assert not act(world, clone).left_behind
    old = task(world)
    change(clone.folder, {"conf/a": "new"})
    assert "/conf/a" in act(world, clone).left_behind
    assert (seen(world), task(world).spec) == ({"/conf/a": "old"}, old.spec)
    assert task(world).id != old.id


@each_form
def test_before_finalize_an_edit_is_named(world, mount, more):
    set_cluster_version(world.cluster)
    mine = project(world, {"web": {"volumes": [mount]}}, {"conf/a": "old", **more})
    assert not act(world, mine).left_behind
    old = task(world).id
    assert "/conf" in act(world, mine.edit({"conf/a": "new"})).left_behind
    assert (seen(world), task(world).id != old) == ({"/conf/a": "old"}, True)


def test_a_file_that_cannot_be_deployed_still_restarts(world):
    mine = project(world, {"web": {"volumes": ["./a:/a:ro"]}}, {"a": "old"})
    old = task(world).id
    mine.compose({"web": {"volumes": ["./a:/a:ro"], "env_file": "missing.env"}})
    outcome = act(world, mine)
    assert (outcome.left_behind, len(outcome.response.warnings)) == ("", 1)
    assert task(world).id != old


@pytest.mark.parametrize("action", [{"stack": "shop", "action": "ACTION_STOP"}, {"action": "ACTION_START"}])
def test_a_deploy_takes_no_other_action(world, action):
    with pytest.raises(InvalidRequestError, match="a start or a restart of its own stack"):
        world.client.stacks.deploy(DeployStackRequest(name="shop", service_change=action))
