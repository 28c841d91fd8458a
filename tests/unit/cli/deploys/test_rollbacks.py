"""A rollback runs no one-shot again, and leaves the secrets and configs that were changed by hand."""

import re
from pathlib import Path

import pytest
import yaml
from swarm_api.kinds import CONFIG, SECRET, SERVICE
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED
from swarm_manager.core.orchestrate.verdicts.telling_task import telling_task
from swarm_manager.core.state.objects import copy_of

from tests.unit.served_cluster import on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]

KINDS = {
    "awaited": {"restart": "no"},
    "job": {"deploy": {"mode": "replicated-job", "restart_policy": {"condition": "none"}}},
    "unawaited": {"restart": "no"},
}
RUN_IT = "service restart shop_migrate"
kinds = pytest.mark.parametrize("kind", KINDS)


class Shop:
    def __init__(self, cluster, swarm):
        self.cluster = cluster
        self.swarm = swarm
        self._known = set()

    def write(self, version, kind="awaited", **settings):
        data = {"secrets": ["key"], "configs": ["key"]}
        services = {"app": {"image": f"app:{version}", **data}}
        if kind:
            services["migrate"] = {"image": f"migrate:{version}", **data, **KINDS.get(kind, {}), **settings}
        if kind in ("awaited", "job"):
            services["app"]["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        files = {"key": {"file": "key"}}
        file = {"name": "shop", "services": services, "secrets": files, "configs": files}
        Path("compose.yaml").write_text(yaml.safe_dump(file))

    def deploy(self, version, kind="awaited", end=TASK_STATE_COMPLETE, **settings):
        if end:
            self.cluster.end_image(f"migrate:{version}", end)
        self.write(version, kind, **settings)
        self.do("stack deploy -d --prune -c compose.yaml shop")
        self.new_runs()

    def do(self, command):
        result = self.swarm(*command.split())
        assert result.code == 0, result
        self.cluster.run(20)
        return result

    def new_runs(self):
        """Return the images of the tasks that the one-shot has got since the last call."""
        tasks = self.cluster.core.snapshot.tasks.values()
        new = [task for task in tasks if task.id not in self._known and "migrate" in task.spec.container.image]
        self._known.update(task.id for task in new)
        return [task.spec.container.image for task in new]

    def running(self, name="app"):
        return [task.spec.container.image for task in self.cluster.running(f"shop_{name}")]

    def data_of_app(self, noun):
        (task,) = self.cluster.running("shop_app")
        view, container = self.cluster.core.snapshot, task.spec.container
        if noun == "secret":
            return view.secrets[container.secrets[0].secret_id].spec.data
        return view.configs[container.configs[0].config_id].spec.data


@pytest.fixture
def shop(cluster, swarm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("key").write_text("first")
    Path("other").write_text("by hand")
    return Shop(cluster, swarm)


@kinds
@pytest.mark.parametrize("end", [TASK_STATE_COMPLETE, TASK_STATE_FAILED])
@pytest.mark.parametrize("rollback", ["rollback", "service rollback shop_migrate"])
def test_it_names_the_command_that_runs_the_skipped_one_shot(shop, kind, end, rollback):
    shop.deploy(1, kind)
    shop.deploy(2, kind, end)
    assert f"'swarm-cli {RUN_IT}'" in shop.do(rollback).err
    assert shop.new_runs() == []
    assert shop.cluster.service("shop_migrate").spec.task.container.image == "migrate:1"
    assert "No problems" in shop.swarm("status").out or rollback != "rollback"
    shop.do(RUN_IT)
    assert shop.new_runs() == ["migrate:1"]


@kinds
def test_nothing_runs_it_by_surprise_later(shop, kind):
    shop.deploy(1, kind)
    shop.deploy(2, kind)
    assert RUN_IT in shop.swarm("rollback", "--dry-run").err
    shop.do("rollback")
    shop.write(1, kind)
    on_loop(shop.cluster.core.end_task, *shop.cluster.running("shop_app"))
    commands = "up; compose up -d; scale app=2; scale app=1; restart; compose restart; stop; compose up -d; stop; start"
    for command in [*commands.split("; "), "secret update shop_key other"]:
        shop.do(command)
        assert (shop.new_runs(), shop.running()[:1]) == ([], [] if command == "stop" else ["app:1"]), command
    shop.write(2, kind)
    shop.do("up")
    assert (shop.new_runs(), shop.running()) == (["migrate:2"], ["app:2"])


def test_a_start_that_names_it_runs_it(shop):
    shop.deploy(1)
    shop.deploy(2)
    for command in ("rollback", "stop", "start migrate"):
        shop.do(command)
    assert shop.new_runs() == ["migrate:1"]


@kinds
@pytest.mark.parametrize("end", [TASK_STATE_COMPLETE, TASK_STATE_FAILED])
def test_one_that_runs_goes_on_to_its_end_and_holds_nothing_up(shop, kind, end):
    shop.deploy(1, kind)
    shop.deploy(2, kind, end=None)
    assert "still runs" in shop.do("rollback").err
    assert (shop.running("migrate"), shop.running()) == (["migrate:2"], ["app:1"])
    on_loop(shop.cluster.core.end_task, *shop.cluster.running("shop_migrate"), end)
    shop.cluster.run(90)
    assert shop.new_runs() == []
    assert "No problems" in shop.swarm("status").out


@kinds
def test_it_names_the_command_that_ends_one_that_hangs(shop, kind):
    shop.deploy(1, kind)
    shop.deploy(2, kind, end=None)
    (task,) = shop.cluster.running("shop_migrate")
    assert f"'swarm-cli task kill {task.id}'" in shop.do("rollback").err


@kinds
def test_one_that_was_removed_comes_back_without_a_run(shop, kind):
    shop.deploy(1, kind)
    shop.deploy(2, kind=None)
    assert RUN_IT in shop.do("rollback").err
    assert (shop.new_runs(), shop.running()) == ([], ["app:1"])


def test_an_unchanged_service_that_may_be_a_failed_migration_is_not_tried_again(shop):
    shop.cluster.end_image("migrate:1", TASK_STATE_FAILED)
    for version in (1, 2):
        services = {"migrate": {"image": "migrate:1"}, "app": {"image": f"app:{version}"}}
        Path("compose.yaml").write_text(yaml.safe_dump({"name": "shop", "services": services}))
        shop.do("stack deploy -d -c compose.yaml shop")
    shop.new_runs()
    assert RUN_IT in shop.do("rollback --to 1").err
    assert (shop.new_runs(), shop.running()) == ([], ["app:1"])


def test_an_automatic_rollback_skips_it_too(shop):
    settings = {"deploy": {"update_config": {"failure_action": "rollback"}}}
    shop.deploy(1, **settings)
    shop.cluster.end_image("migrate:2", TASK_STATE_FAILED)
    shop.write(2, **settings)
    failed = shop.swarm("up")
    assert failed.code == 1
    assert RUN_IT in failed.err
    assert RUN_IT in " ".join(shop.swarm("status").out.split())
    assert (shop.new_runs(), shop.running()) == (["migrate:2"], ["app:1"])


def test_a_server_whose_bad_release_exits_with_0_is_started(shop):
    shop.deploy(1, kind=None)
    shop.cluster.end_image("app:2", TASK_STATE_COMPLETE)
    shop.deploy(2, kind=None)
    shop.do("rollback")
    assert shop.running() == ["app:1"]


@pytest.mark.parametrize(("noun", "kind"), [("secret", SECRET), ("config", CONFIG)], ids=["secret", "config"])
@pytest.mark.parametrize("is_deployed_since", [False, True])
def test_data_that_were_changed_by_hand_stay(shop, noun, kind, is_deployed_since):
    shop.deploy(1, kind=None)
    if not is_deployed_since:
        shop.deploy(2, kind=None)
    shop.do(f"{noun} update shop_key other")
    if is_deployed_since:
        shop.deploy(2, kind=None)
    assert f"The {noun} shop_key was changed by hand" in shop.do("rollback --to 1").err
    assert (shop.running(), shop.data_of_app(noun)) == (["app:1"], b"by hand")
    assert shop.cluster.get(kind, "shop_key").spec.data == b"by hand"


@pytest.mark.parametrize("rollback", ["rollback", "service rollback --to {version} shop_migrate"])
def test_a_secret_that_stays_does_not_make_the_old_one_shot_a_new_one(shop, rollback):
    shop.deploy(1, "unawaited")
    version = shop.cluster.service("shop_migrate").spec_version.index
    shop.deploy(2, "unawaited", end=TASK_STATE_FAILED)
    shop.swarm("secret", "update", "shop_key", "other")
    shop.new_runs()
    assert RUN_IT in shop.do(rollback.format(version=version)).err
    assert shop.new_runs() == []


@pytest.mark.parametrize("source", ["./sql/up.sql:/up.sql:ro", "./sql/up.sql:/up.sql", "./sql:/sql:ro", "./sql:/sql"])
def test_nor_do_the_files_that_return_with_it(shop, source):
    Path("sql").mkdir()
    for version, end in ((1, TASK_STATE_COMPLETE), (2, TASK_STATE_FAILED)):
        Path("sql/up.sql").write_text(f"release {version}")
        shop.deploy(version, "unawaited", end=end, volumes=[source])
    assert RUN_IT in shop.do("rollback").err
    assert shop.new_runs() == []


def test_data_that_a_deploy_has_changed_go_back(shop):
    shop.deploy(1, kind=None)
    Path("key").write_text("second")
    shop.deploy(2, kind=None)
    assert "by hand" not in shop.do("rollback").err
    assert shop.data_of_app("secret") == b"first"


def test_the_rollback_of_a_service_leaves_them_too(shop):
    shop.deploy(1, kind=None)
    version = shop.cluster.service("shop_app").spec_version.index
    shop.deploy(2, kind=None)
    shop.do("secret update shop_key other")
    assert "changed by hand" in shop.do(f"service rollback --to {version} shop_app").err
    assert (shop.running(), shop.data_of_app("secret")) == (["app:1"], b"by hand")


# Advice


def up_with_database(shop, database, app):
    db = {"image": f"db:{database}", "volumes": ["rows:/data"], "restart": "always"}
    services = {"db": db, "app": {"image": f"app:{app}"}}
    Path("compose.yaml").write_text(yaml.safe_dump({"name": "shop", "services": services, "volumes": {"rows": {}}}))
    result = shop.swarm("up", "--timeout", "20")
    shop.cluster.run(20)
    return result


def advice_of(shop):
    return " ".join(shop.swarm("status").out.split()), shop.swarm("status", "--format", "json").out.lower()


def test_a_release_that_has_come_to_work_is_to_be_resumed(shop):
    up_with_database(shop, 16, 1)
    shop.cluster.end_image("db:17", TASK_STATE_FAILED)
    assert "stack rollback shop" in up_with_database(shop, 17, 1).err
    for worker in shop.cluster.core.workers.values():
        worker.broken_images.clear()
    shop.cluster.run(120)
    shop.do("node update --label-add later=yes n1")
    text, document = advice_of(shop)
    assert "swarm-cli service resume shop_db" in text
    assert not re.search(r"roll\w*[ _]?(\w+ ){0,3}back", text.lower() + document)
    shop.do("service resume shop_db")
    assert "No problems" in advice_of(shop)[0]


def test_no_advice_takes_an_upgraded_database_back(shop):
    up_with_database(shop, 16, 1)
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    for text in (up_with_database(shop, 17, 2).err, advice_of(shop)[0]):
        assert "swarm-cli service rollback shop_app" in text
        assert not re.search("stack rollback|[Rr]oll the stack", text)


def test_no_advice_leads_past_a_release_from_before_the_failed_deploy(shop):
    up_with_database(shop, 16, 1)
    shop.do("service update --image app:2 shop_app")
    shop.cluster.end_image("app:3", TASK_STATE_FAILED)
    error = up_with_database(shop, 16, 3).err
    assert "stack rollback" not in error
    assert "swarm-cli service rollback shop_app" in error
    shop.do("service rollback shop_app")
    assert shop.running() == ["app:2"]


@pytest.mark.parametrize("kind", ["awaited", "job"])
def test_a_skipped_run_starts_no_release_whose_migration_never_succeeded(shop, kind):
    shop.deploy(1, kind, TASK_STATE_FAILED)
    shop.deploy(2, kind)
    result = shop.swarm("stack", "rollback", "shop", "--to", "1", "--timeout", "20s")
    shop.cluster.run(60)
    assert (result.code, shop.new_runs(), shop.running()) == (1, [], ["app:2"]), result
    assert RUN_IT in result.err
    shop.cluster.end_image("migrate:1", TASK_STATE_COMPLETE)
    shop.do(RUN_IT)
    assert (shop.new_runs(), shop.running()) == (["migrate:1"], ["app:1"])


@pytest.mark.parametrize("kind", ["awaited", "unawaited"])
@pytest.mark.parametrize(("noun", "retry"), [("secret", "up"), ("config", "start"), ("secret", RUN_IT)])
def test_new_data_leave_a_failed_migration_failed_until_its_next_run(shop, kind, noun, retry):
    shop.deploy(1, kind)
    shop.deploy(2, kind, TASK_STATE_FAILED)
    serving = shop.running()
    for value in ("second", "third"):
        Path("key").write_text(value)
        assert RUN_IT in shop.do(f"{noun} update -d shop_key key").err
        assert (shop.new_runs(), shop.running()) == ([], serving)
        assert "shop_migrate" in shop.swarm("status").out
    shop.cluster.end_image("migrate:2", TASK_STATE_COMPLETE)
    shop.do(retry)
    assert (shop.new_runs(), shop.running()) == (["migrate:2"], ["app:2"])
    assert "No problems" in shop.swarm("status").out


@pytest.mark.parametrize("kind", ["awaited", "unawaited"])
def test_the_error_of_a_failed_migration_does_not_take_it_for_a_server(shop, cluster, swarm, kind):
    shop.deploy(1, kind)
    cluster.end_image("migrate:2", TASK_STATE_FAILED)
    shop.write(2, kind)
    done = swarm("stack", "deploy", "--timeout", "30", "-c", "compose.yaml", "shop")
    assert done.code == 1
    assert "shop_migrate" in done.err
    assert "exit code 1" in done.err
    assert "No task serves" not in done.err
    assert "needs a migration" not in done.err


def note_in_status(cluster, service, **container):
    (task,) = map(copy_of, cluster.tasks(service))
    task.status.container.MergeFrom(type(task.status.container)(**container))
    cluster.put(task)


def test_the_log_of_a_waiting_dependent_is_that_of_the_one_shot_that_failed(shop, cluster):
    done = {"condition": "service_completed_successfully"}
    services = {
        "first": {"image": "slow"},
        "second": {"image": "broken"},
        "app": {"image": "app", "depends_on": {"first": done, "second": done}},
    }
    Path("compose.yaml").write_text(yaml.safe_dump({"services": services}))
    cluster.end_image("broken", TASK_STATE_FAILED)
    shop.do("stack deploy -d -c compose.yaml shop")
    for name in ("first", "second"):
        note_in_status(cluster, f"shop_{name}", container_id=name)
    view = cluster.core.snapshot
    task = telling_task(view, cluster.get(SERVICE, "shop_app"), view.clock_ns, was_rolled_back=False)
    assert task.spec.container.image == "broken"


@pytest.mark.parametrize("kind", ["awaited", "plain"])
@pytest.mark.parametrize("first", [TASK_STATE_COMPLETE, TASK_STATE_FAILED], ids=["done", "failed"])
@pytest.mark.parametrize("second", [TASK_STATE_COMPLETE, TASK_STATE_FAILED], ids=["done", "failed"])
def test_the_deploy_after_a_rollback_runs_only_its_own_migration(shop, kind, first, second):
    starts_first = {"update_config": {"order": "start-first"}}
    shop.deploy(1, kind, first, deploy=starts_first)
    version = shop.cluster.service("shop_migrate").spec_version.index
    shop.deploy(2, kind, second, deploy=starts_first)
    shop.do(f"service rollback -d --to {version} shop_migrate")
    assert shop.new_runs() == []
    shop.write(3, kind, deploy=starts_first)
    shop.do("stack deploy -d -c compose.yaml shop")
    assert shop.new_runs() == ["migrate:3"]


@pytest.mark.parametrize("has_finished_before", [True, False])
def test_a_deploy_during_a_migration_runs_the_new_one_once(shop, cluster, has_finished_before):
    starts_first = {"update_config": {"order": "start-first"}}
    if has_finished_before:
        shop.deploy(1, "plain", deploy=starts_first)
    shop.deploy(2, "plain", end=None, deploy=starts_first)
    cluster.end_image("migrate:3", TASK_STATE_COMPLETE)
    shop.write(3, "plain", deploy=starts_first)
    shop.do("stack deploy -d -c compose.yaml shop")
    assert (shop.new_runs(), shop.running("migrate")) == (["migrate:3"], [])


def test_a_worker_that_has_lasted_starts_first(shop, cluster):
    starts_first = {"update_config": {"order": "start-first"}}
    shop.deploy(1, "plain", end=None, deploy=starts_first)
    cluster.run(700)
    cluster.hang_image("migrate:2")
    shop.deploy(2, "plain", end=None, deploy=starts_first)
    assert shop.running("migrate") == ["migrate:1"]


@pytest.mark.parametrize(("seconds", "runs"), [(10, []), (700, ["migrate:1"])], ids=["migration", "server"])
def test_one_that_listened_and_finished_is_started_only_if_it_ran_for_long(shop, cluster, seconds, runs):
    shop.deploy(1, "plain", end=None)
    cluster.run(seconds)
    on_loop(cluster.core.end_task, *cluster.running("shop_migrate"), TASK_STATE_COMPLETE)
    note_in_status(cluster, "shop_migrate", sockets={"ports": [4369]})
    shop.deploy(2, "plain")
    shop.do("rollback -d")
    assert shop.new_runs() == runs
