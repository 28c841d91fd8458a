"""The commands of a project have the effects of docker compose, with the word `compose` and without it."""

import base64
import json
import tempfile
from pathlib import Path

import pytest
import yaml
from swarm_api.containers_pb2 import StatPathRequest
from swarm_api.control_pb2 import ChangeServicesRequest, ComposeOutline
from swarm_api.images.image_names import digest_of
from swarm_api.kinds import SECRET, VOLUME, name_of
from swarm_api.spec.modes import is_stopped
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TASK_STATE_REJECTED, TASK_STATE_STARTING
from swarm_manager.core.project_actions import plan_in_project
from swarm_manager.core.state.objects import copy_of, data_references, has_started
from swarm_manager.relay import service as relay

from tests.unit.cli.shop.running import Shop
from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long

IMAGES = ("app:1", "app:2", "db:1", "seed:1")
AFTER_MIGRATION = {"depends_on": {"schema": {"condition": "service_completed_successfully"}}}
DEPLOY_WITHOUT_WAITING = "stack deploy -d -c compose.yaml shop"
both_forms = pytest.mark.parametrize("form", ["", "compose "], ids=["short", "compose"])


@pytest.fixture
def shop(tmp_path, monkeypatch, patient_client, swarm):
    """Three nodes without any service. The current folder is that of the project `shop`."""
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    Path("text").write_text("")
    with tempfile.TemporaryDirectory() as folder:
        made = Shop(swarm, Path(folder))
        made.form()
        made.cluster.nodes.engines.registry |= {image: digest_of(image.encode()) for image in IMAGES}
        made.cluster.end_image("seed:1", TASK_STATE_COMPLETE)
        yield made
        made.stop()


@pytest.fixture
def jobs(monkeypatch):
    """The tasks with which commands have run."""
    tasks, usual = [], relay.wait_until_ready

    async def noting(store, service_id, **options):
        async for found in usual(store, service_id, **options):
            if not isinstance(found, str):
                tasks.append(found)
            yield found

    monkeypatch.setattr(relay, "wait_until_ready", noting)
    return tasks


def write(name="compose.yaml", top=(), **services):
    defined = {short: {"image": keys} if isinstance(keys, str) else keys for short, keys in services.items()}
    Path(name).write_text(yaml.safe_dump({"services": defined, **dict(top)}))


def task_ids(shop, *services):
    return {task.id for service in services for task in shop.cluster.tasks(f"shop_{service}")}


def deployed(shop):
    lasting = (service for service in shop.cluster.snapshot.services.values() if not service.spec.task.one_off)
    return {name_of(service).removeprefix("shop_") for service in lasting if not service.pending_delete}


# ------------------------------------------------------------------------------------------------------ up and exec


@both_forms
def test_a_release_that_falls_back_is_an_error_for_up_and_exec(shop, form):
    write(web="app:1")
    shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    write(web="app:2")
    for _ in range(2):
        done = shop.run(f"{form}up -d")
        assert (done.code, "run that before 'up': 'swarm-cli run web COMMAND'" in done.err) == (1, True)
    assert shop.run(f"{form}up --wait").code == 1
    refused = shop.run(f"{form}exec web ls")
    assert (refused.code, "was to replace" in refused.err) == (1, True)
    (task,) = shop.cluster.running("shop_web")
    assert f"'swarm-cli exec {task.id} COMMAND'" in refused.err
    shop.must(f"exec {task.id} ls")


@pytest.mark.parametrize("action", ["rollback", "pause"])
def test_up_fails_for_a_bad_release_with_a_named_failure_action(shop, action):
    deploy = {"update_config": {"failure_action": action}}
    write(web={"image": "app:1", "deploy": deploy})
    shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    write(web={"image": "app:2", "deploy": deploy})
    assert shop.run("compose up -d").code == 1


def test_up_fails_for_a_bad_release_under_a_new_name(shop):
    write(web={"image": "app:1", "ports": ["8081:80"], "restart": "always"})
    shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    shop.cluster.seconds_a_write = 60
    write(site={"image": "app:2", "ports": ["8081:80"], "restart": "always"})
    assert shop.run("compose up -d --remove-orphans --wait-timeout 1").code == 1


@pytest.mark.parametrize("before", [[], ["compose up -d", "compose stop"]], ids=["first", "stopped"])
def test_up_returns_at_the_start_where_no_release_runs(shop, before):
    write(web={"image": "app:1", "restart": "always"})
    for line in before:
        shop.must(line)
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    write(web={"image": "app:2", "restart": "always"})
    assert "Warning: shop_web" in shop.must("compose up -d").err


def test_up_returns_at_the_canary(shop):
    deploy = {"replicas": 3, "update_config": {"x-canary": "1"}}
    for image in ("app:1", "app:2"):
        write(web={"image": image, "deploy": deploy})
        shop.must("compose up -d")
    assert sorted(task.spec.container.image for task in shop.cluster.running("shop_web")) == ["app:1", "app:1", "app:2"]


def test_an_earlier_failure_does_not_fail_a_command_that_leaves_the_release_alone(shop):
    write(web="app:1")
    shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    write(web="app:2")
    assert shop.run("compose up -d").code == 1
    for commands in (["scale web=2"], ["stop", "start"]):
        for command in commands:
            shop.must(f"compose {command}")
        assert [task.spec.container.image for task in shop.cluster.running("shop_web")] == ["app:1", "app:1"]


def test_up_d_waits_for_a_release_that_has_started_but_does_not_work_yet(shop):
    write(web="app:1")
    shop.must("up")
    write(web="app:2")
    for node in ("n1", "n2", "n3"):
        shop.cluster.freeze_node(node)
    assert shop.run("up -d --timeout 0.1").code == 4
    assert "was to replace" in shop.run("exec web ls").err
    shop.cluster.hang_image("app:2")
    for node in ("n1", "n2", "n3"):
        shop.cluster.freeze_node(node, frozen=False)
    shop.cluster.run(5)
    (task,) = (task for task in shop.cluster.tasks("shop_web") if task.status.state == TASK_STATE_STARTING)
    task.status.container.pid = 7
    shop.cluster.put(task)
    shop.cluster.run(5)
    assert shop.run("up -d --timeout 0.1").code == 4
    shop.must("exec web ls")


def test_exec_refuses_an_earlier_release_that_is_only_starting_again(shop):
    write(web="app:1")
    shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    shop.cluster.hang_image("app:1")
    write(web="app:2")
    shop.must(DEPLOY_WITHOUT_WAITING)
    (task,) = (task for task in shop.cluster.tasks("shop_web") if task.status.state == TASK_STATE_STARTING)
    task.status.container.ClearField("pid")
    shop.cluster.put(task)
    assert not any(map(has_started, shop.cluster.tasks("shop_web")))
    assert shop.run("compose exec web ls").code == 1


@pytest.mark.parametrize("is_first", [True, False])
def test_up_fails_for_a_release_that_cannot_start(shop, is_first):
    if not is_first:
        write(web="app:1")
        shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_REJECTED)
    write(web="app:2")
    assert shop.run("compose up -d --wait-timeout 0.1").code == 1
    shop.cluster.run(20)


@pytest.mark.parametrize("web", ["app:1", "app:2"], ids=["unchanged", "changed"])
def test_up_fails_if_a_migration_fails(shop, web):
    write(schema="seed:1", web={"image": "app:1", **AFTER_MIGRATION})
    shop.must("compose up -d")
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    write(schema="db:1", web={"image": web, **AFTER_MIGRATION})
    done = shop.run("compose up -d")
    assert (done.code, "shop_schema" in done.err.partition("Error")[2]) == (1, True)


def test_up_fails_for_a_crashed_release_that_others_wait_to_start(shop):
    write(api="app:1", web={"image": "app:1", "depends_on": ["api"]})
    shop.must("compose up -d")
    shop.cluster.end_image("app:2", TASK_STATE_FAILED)
    write(api="app:2", web={"image": "db:1", "depends_on": ["api"]})
    done = shop.run("compose up -d")
    assert (done.code, "shop_api" in done.err.partition("Error")[2]) == (1, True)


def test_up_fails_if_a_dependency_ends_instead_of_becoming_healthy(shop):
    write(db="seed:1", web={"image": "app:1", "depends_on": {"db": {"condition": "service_healthy"}}})
    assert "cannot become healthy" in shop.run("compose up -d").err


def test_up_stops_following_a_service_that_has_failed(shop):
    shop.cluster.end_image("app:1", TASK_STATE_FAILED)
    shop.cluster.seconds_a_write = 2
    write(db="db:1", test={"image": "app:1", "depends_on": ["db"]})
    done = shop.run("compose up test")
    assert done.code == 1
    assert "shop_test has failed" in done.err


@pytest.mark.parametrize(
    ("keys", "error"), [({}, "shop_schema has failed"), ({"restart": "on-failure"}, "Not converged")]
)
def test_up_waits_for_a_second_try_of_a_migration_only_if_the_file_asks_for_one(shop, keys, error):
    shop.cluster.end_image("app:1", TASK_STATE_FAILED)
    shop.cluster.seconds_a_write = 2
    write(schema={"image": "app:1", **keys}, web={"image": "db:1", **AFTER_MIGRATION})
    assert error in shop.run("compose up -d --wait-timeout 0.2").err


@pytest.mark.parametrize("flag", ["-d", "--wait"])
def test_up_waits_for_the_end_of_a_migration_although_its_service_has_not_changed(shop, flag):
    write(schema="seed:1", web={"image": "app:1", **AFTER_MIGRATION})
    shop.must("compose up -d")
    write(schema="db:1", web={"image": "app:1", **AFTER_MIGRATION})
    assert "waits for shop_schema" in shop.run(f"compose up {flag} --wait-timeout 0.2").err


@both_forms
def test_an_image_that_is_nowhere_changes_nothing(shop, form):
    write(web="app:1", db="db:1")
    shop.must("compose up -d")
    before = shop.state()
    write(web="app:2", db="db:typo")
    done = shop.run(f"{form}up -d")
    assert (done.code, "db:typo" in done.err, shop.state()) == (1, True, before)


@both_forms
def test_pull_always_replaces_only_what_has_changed_and_fails_with_the_registry(shop, form):
    write(web="app:1", db="db:1")
    shop.must("compose up -d")
    web, db, registry = task_ids(shop, "web"), task_ids(shop, "db"), shop.cluster.nodes.engines.registry
    registry["app:1"] = digest_of(b"pushed again")
    shop.must(f"{form}up -d --pull always")
    assert (task_ids(shop, "web") != web, task_ids(shop, "db")) == (True, db)
    del registry["app:1"]
    assert shop.run(f"{form}up -d --pull always").code == 1


# ------------------------------------------------------------------------------------------------ finished one-shots


def write_seeded(web="app:1", seed="seed:1", mode="replicated"):
    schema = {"image": seed, "depends_on": ["db"], "deploy": {"mode": mode}}
    write(db="db:1", schema=schema, web={"image": web, **AFTER_MIGRATION})


def runs_seed(shop, *lines):
    before = task_ids(shop, "schema")
    for line in lines:
        shop.must(line)
    return bool(task_ids(shop, "schema") - before)


@pytest.mark.parametrize("mode", ["replicated", "replicated-job"])
@pytest.mark.parametrize("is_finalized", [True, False])
def test_the_short_forms_leave_a_finished_one_shot_alone(shop, is_finalized, mode):
    if not is_finalized:
        set_cluster_version(shop.cluster)
    write_seeded(mode=mode)
    shop.must("up")
    for lines in (
        ["up -d"],
        ["up web"],
        ["up --force-recreate"],
        ["run web ls"],
        ["start"],
        ["-p shop restart"],
        ["stop", "start"],
        ["stop", "start web"],
        ["kill", "up"],
    ):
        assert not runs_seed(shop, *lines), lines
        assert shop.cluster.running("shop_web"), lines
        assert shop.cluster.running("shop_db"), lines
    shop.must("stop")
    assert "shop" not in shop.must("ls").out


def test_a_finished_one_shot_runs_again_if_it_is_named_or_changed_or_the_command_is_of_compose(shop):
    write_seeded()
    shop.must("up")
    for line in ("up schema", "start schema", "restart schema", "compose up -d", "compose start", "compose run web ls"):
        assert runs_seed(shop, line), line
    assert not runs_seed(shop, DEPLOY_WITHOUT_WAITING)
    shop.cluster.end_image("app:2", TASK_STATE_COMPLETE)
    write_seeded(seed="app:2")
    assert runs_seed(shop, "up")


def test_compose_start_of_a_service_runs_its_finished_dependency_again(shop):
    write_seeded()
    shop.must("up")
    assert not runs_seed(shop, "stop web", "start web")
    assert runs_seed(shop, "compose stop web", "compose start web")
    assert shop.cluster.running("shop_web")


@pytest.mark.parametrize("mode", ["replicated", "global"])
def test_a_one_shot_that_was_stopped_after_its_success_stays_stopped_until_it_changes(shop, mode):
    write_seeded(mode=mode)
    shop.must("up")
    for line in ("start", "start web", "restart", "up"):
        assert not runs_seed(shop, "compose stop", line), line
        assert shop.cluster.running("shop_web"), line
    write_seeded(web="app:2", mode=mode)
    assert not runs_seed(shop, "run web ls", "up")
    assert [task.spec.container.image for task in shop.cluster.running("shop_web")] == ["app:2"]
    assert runs_seed(shop, "service update -d --env-add A=1 shop_schema", "start")
    assert runs_seed(shop, "compose stop", "up"), "the file has not that variable"


@pytest.mark.parametrize("line", ["stack rollback shop", DEPLOY_WITHOUT_WAITING])
def test_no_later_deploy_runs_a_one_shot_that_was_left_stopped(shop, line):
    write_seeded()
    shop.must("up")
    write_seeded(web="app:2")
    assert not runs_seed(shop, "compose stop", "up", line)
    assert shop.cluster.running("shop_web")


@pytest.mark.parametrize("keys", [{"ports": ["8081:80"]}, {"x-routes": ["http://shop.test:80"]}, {}], ids=str)
def test_a_server_that_has_exited_with_0_is_no_one_shot(shop, keys):
    write(web={"image": "seed:1", **keys})
    shop.must("up")
    for lines in (
        ["start"],
        ["restart"],
        ["up web"],
        ["stop", "start"],
        ["stop", "up"],
        ["stop", DEPLOY_WITHOUT_WAITING],
    ):
        if not keys:
            let_listen(shop, "web")
        before = task_ids(shop, "web")
        for line in lines:
            shop.must(line)
        assert task_ids(shop, "web") - before, lines


def test_up_does_not_guess_whether_a_service_with_a_port_is_a_seed(shop):
    write(schema={"image": "seed:1", "ports": ["9229"]}, web="app:1")
    shop.must("up")
    before = shop.state()
    write(schema={"image": "seed:1", "ports": ["9229"]}, web="app:2")
    refused = shop.run("up")
    assert (refused.code, shop.state()) == (1, before)
    assert "'swarm-cli start schema'" in refused.err
    assert 'restart: "no"' in refused.err
    write(schema={"image": "seed:1", "ports": ["9229"], "restart": "no"}, web="app:2")
    assert not runs_seed(shop, "up", "up", "restart", "stop", "start")


def test_a_stopped_seed_stays_so_when_it_is_marked_as_one(shop):
    write(schema="seed:1")
    shop.must("up")
    write(schema={"image": "seed:1", "restart": "no"})
    assert not runs_seed(shop, "stop", "up")


@pytest.mark.parametrize(("volume", "runs"), [("rows", True), ("cache", False)])
def test_a_stopped_seed_runs_again_when_the_volume_of_its_database_is_deleted(shop, volume, runs):
    write(
        top={"volumes": {"rows": {}, "cache": {}}},
        db={"image": "db:1", "volumes": ["rows:/data"]},
        schema={"image": "seed:1", "depends_on": ["db"]},
        web={"image": "app:1", "volumes": ["cache:/cache"], **AFTER_MIGRATION},
    )
    shop.must("up")
    assert runs_seed(shop, "stop", f"volume rm shop_{volume}", "up") == runs
    shop.must("stop")
    shop.must("down -v")


def let_listen(shop, service):
    for task in map(copy_of, shop.cluster.tasks(f"shop_{service}")):
        task.status.container.sockets.ports.append(6379)
        shop.cluster.put(task)


def test_a_service_that_is_only_taken_for_a_one_shot_is_named(shop):
    write(seed="seed:1")
    shop.must("up")
    assert "not run again: shop_seed" in shop.must("restart").err


def test_a_stopped_one_shot_starts_when_it_gets_a_restart_policy(shop):
    write(schema="seed:1")
    shop.must("up")
    write(schema={"image": "seed:1", "restart": "always"})
    assert runs_seed(shop, "stop", DEPLOY_WITHOUT_WAITING)


def test_a_request_of_0_7_means_the_whole_stack_without_the_finished_services_of_other_profiles(shop):
    write(web="app:1", seed={"image": "seed:1", "profiles": ["seed"]}, schema="seed:1")
    shop.must("--profile seed up")
    file = ComposeOutline(services=[{"name": "shop_seed", "inactive": True}])
    request = ChangeServicesRequest(action=ChangeServicesRequest.ACTION_RESTART, stack="shop", file=file)
    view = shop.cluster.snapshot
    steps, _ = plan_in_project(view, request, list(view.services.values()))
    assert [name_of(step.service) for step in steps] == ["shop_schema", "shop_web"]


# -------------------------------------------------------------------------------------------------------------- run


@both_forms
def test_run_takes_its_service_from_the_file_and_changes_none_that_runs(shop, jobs, form):
    def release(number):
        Path("key").write_text(f"key {number}")
        own = {"environment": {"RELEASE": number}, "secrets": ["key"]}
        web = {"image": f"app:{number}", "depends_on": ["db"], **own}
        write(top={"secrets": {"key": {"file": "key"}}}, web=web, db={"image": "db:1", **own})

    release(1)
    shop.must("compose up -d")
    before = task_ids(shop, "web", "db")
    release(2)
    assert shop.must(f"{form}run --rm web migrate").out == ""
    container = jobs[0].spec.container
    assert (container.image, list(container.env), list(container.args)) == ("app:2", ["RELEASE=2"], ["migrate"])
    assert shop.cluster.snapshot.secrets[container.secrets[0].secret_id].spec.data == b"key 2"
    assert shop.cluster.get(SECRET, "shop_key").spec.data == b"key 1"
    assert task_ids(shop, "web", "db") == before
    assert "_run_" not in shop.must("compose up -d").out, "a command that still runs keeps its secret"


def test_run_before_the_first_up_starts_only_the_dependencies_and_down_removes_all(shop, jobs):
    write(db="db:1", web="app:1", tool={"image": "app:1", "profiles": ["tools"], "depends_on": ["db"]})
    shop.must("compose run --rm --no-deps tool ls")
    assert deployed(shop) == set()
    shop.must("compose run --rm tool ls")
    assert (deployed(shop), len(shop.cluster.running("shop_db")), len(jobs)) == ({"db"}, 1, 2)
    shop.must("compose --profile tools down --remove-orphans")  # the commands of fake nodes still run
    assert not shop.cluster.snapshot.stacks


def test_down_of_one_service_ends_only_its_own_commands(shop, jobs):
    write(db="db:1", web="app:1")
    shop.must("compose up -d")
    for service in ("db", "web"):
        shop.must(f"compose run -d {service} migrate")
    shop.must("compose down --remove-orphans web")
    left = (one.spec.annotations.name for one in shop.cluster.snapshot.services.values() if not one.pending_delete)
    assert sorted(name[:12] for name in left) == ["shop_db", "shop_db_run_"]


def test_a_whole_down_ends_no_command_of_an_inactive_or_dropped_service(shop, jobs):
    tool = {"image": "app:1", "profiles": ["tools"]}
    write(web="app:1", old="app:1", tool=tool)
    shop.must("compose up -d")
    for service in ("web", "old", "tool"):
        shop.must(f"compose run -d {service} migrate")
    write(web="app:1", tool=tool)
    said = shop.must("compose down --remove-orphans").err
    left = (one.spec.annotations.name for one in shop.cluster.snapshot.services.values() if not one.pending_delete)
    names = sorted(left)
    assert [name[:-6] for name in names] == ["shop_old_run_", "shop_tool_run_"]
    assert "--remove-orphans" not in said
    assert f"'swarm-cli service rm {' '.join(names)}'" in said


def test_run_gets_the_image_that_was_built_and_leaves_it_new_to_the_next_up(shop, jobs):
    write(web={"build": "."})
    Path("Dockerfile").write_text("FROM scratch\n")
    shop.must("compose up -d")
    (old,) = shop.images_of("shop_web")
    Path("Dockerfile").write_text("FROM scratch\nENV A=1\n")
    shop.must("compose build")
    shop.must("run shop_web migrate")
    shop.must("run web migrate")
    assert [task.spec.container.image_pin == old for task in jobs] == [True, False]
    shop.must("compose up -d")
    assert shop.images_of("shop_web") == [jobs[1].spec.container.image_pin]


def test_without_a_compose_file_the_short_run_takes_the_deployed_service(shop, jobs, monkeypatch, tmp_path):
    write(web="app:1")
    shop.must("up")
    write("next.yaml", web="app:2")
    monkeypatch.chdir(tmp_path)
    Path("text").write_text("")
    shop.must("-p shop run web ls")
    assert shop.run("-p shop run --build web ls").code == 2
    assert "no compose file" in shop.run("compose -p shop run web ls").err
    Path(".env").write_text("COMPOSE_FILE=shop/next.yaml\n")
    shop.must("-p shop run web ls")
    assert [task.spec.container.image for task in jobs] == ["app:1", "app:2"]


def test_run_does_not_fall_back_on_the_deployed_service_if_the_file_is_wrong(shop, jobs):
    write(web="app:1")
    shop.must("up")
    write(web={"imgae": "app:2"})
    assert ("imgae" in shop.run("run web ls").err, jobs) == (True, [])


def test_run_goes_to_the_live_volume(shop, jobs):
    mounts = {"volumes": ["data:/data"]}
    write(
        top={"volumes": {"data": {}}},
        db={"image": "db:1", **mounts},
        tool={"image": "app:1", "profiles": ["a"], **mounts},
    )
    shop.must("compose up -d")
    shop.must("compose run tool ls")
    assert jobs[0].node_id == shop.cluster.running("shop_db")[0].node_id


def test_run_fails_with_its_dependency(shop):
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    write(schema={"image": "db:1", "restart": "no"}, web={"image": "app:1", **AFTER_MIGRATION})
    done = shop.run("compose run web ls")
    assert (done.code, "its dependency shop_schema has failed" in done.err) == (1, True)


def test_run_deploys_the_cure_of_a_migration_that_is_being_tried_again(shop):
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    write(schema="db:1", web={"image": "app:1", **AFTER_MIGRATION})
    shop.must(DEPLOY_WITHOUT_WAITING)
    write(schema="seed:1", web={"image": "app:1", **AFTER_MIGRATION})
    shop.must("compose run web ls")


@pytest.mark.parametrize(("image", "condition"), [("seed:1", "completed_successfully"), ("db:1", "started")])
def test_run_starts_a_dependency_without_restarting_those_that_follow_it(shop, image, condition):
    def release(number):
        needs = {"first": {"condition": f"service_{condition}", "restart": True}}
        write(first={"image": image, "environment": {"RELEASE": number}}, web={"image": "app:1", "depends_on": needs})

    release(1)
    shop.must("compose up -d")
    if condition == "started":
        shop.must("compose stop first")
    web = task_ids(shop, "web")
    release(2)
    shop.must("compose run -it web ls")
    assert ["RELEASE=2"] in [list(task.spec.container.env) for task in shop.cluster.tasks("shop_first")]
    assert task_ids(shop, "web") == web
    shop.must("compose restart first")
    assert task_ids(shop, "web") != web


def test_run_waits_for_a_migration_behind_a_dependency_that_runs(shop):
    others = {"web": {"image": "app:1", **AFTER_MIGRATION}, "tool": {"image": "app:1", "depends_on": ["web"]}}
    write(schema="seed:1", **others)
    shop.must("compose up -d web")
    shop.must("compose run tool ls")
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    write(schema="db:1", **others)
    assert "its dependency shop_schema has failed" in shop.run("compose run tool ls").err
    assert "waits for shop_schema, which has failed" in shop.run("compose restart web").err
    shop.must("compose exec web ls")


def test_a_service_that_names_the_image_of_another_gets_its_latest_build(shop, jobs):
    write(web={"build": ".", "image": "own"}, worker="own")
    Path("Dockerfile").write_text("FROM scratch\n")
    shop.must("compose up -d")
    (old,) = shop.images_of("shop_web")
    Path("Dockerfile").write_text("FROM scratch\nENV A=1\n")
    shop.must("compose build")
    shop.must("compose run worker migrate")
    new = jobs[0].spec.container.image_pin
    shop.must("compose up -d worker")
    assert shop.images_of("shop_worker") == [new]
    assert shop.images_of("shop_web") == [old]
    shop.must("compose up -d")
    assert shop.images_of("shop_web") == [new]
    assert new != old


def test_the_latest_build_of_a_name_counts_for_all_services_that_build_it(shop, jobs):
    def build(text, line):
        Path("Dockerfile").write_text(f"FROM scratch\nENV A={text}\n")
        shop.must(line)
        shop.must("compose run worker ls")
        shop.must("compose up -d")
        assert shop.images_of("shop_web") == shop.images_of("shop_worker") == [jobs[-1].spec.container.image_pin]
        return shop.images_of("shop_web")

    write(web={"build": ".", "image": "own"}, worker={"build": ".", "image": "own"})
    first = build(1, "compose build web")
    second = build(2, "compose build web")
    third = build(3, "compose run --build worker ls")
    assert first != second != third
    shop.must("service rollback shop_web")
    shop.must("compose up -d")
    assert shop.images_of("shop_web") == second
    assert shop.images_of("shop_worker") == third


def test_a_repeated_build_counts_again_after_another_of_the_same_name(shop):
    write(web={"build": ".", "image": "own"}, worker={"build": ".", "image": "own"})
    Path("Dockerfile").write_text("FROM scratch\n")
    shop.must("compose up -d")
    first = shop.images_of("shop_web")
    Path("Dockerfile").write_text("FROM scratch\nENV A=1\n")
    shop.must("compose build worker")
    Path("Dockerfile").write_text("FROM scratch\n")
    shop.must("compose build web")
    shop.must("compose up -d")
    assert shop.images_of("shop_worker") == first


@both_forms
@pytest.mark.parametrize("line", ["pull web", "run --pull always web ls", "up -d --pull always web"])
def test_a_pull_for_one_service_counts_for_all_that_name_its_image(shop, form, line):
    write(web="app:1", worker="app:1")
    shop.must("compose up -d")
    pushed = shop.cluster.nodes.engines.registry["app:1"] = digest_of(b"pushed again")
    shop.must(form + line)
    shop.must(f"{form}up -d")
    assert shop.images_of("shop_web") == shop.images_of("shop_worker") == [f"app:1@{pushed}"]


def test_run_gets_anonymous_volumes_of_its_own(shop, jobs):
    write(top={"volumes": {"kept": {}}}, db={"image": "db:1", "volumes": ["/data", "kept:/kept"]})
    shop.must("compose up -d")
    shop.must("compose run db ls")
    assert {mount.target: mount.source for mount in jobs[0].spec.container.mounts} == {
        "/data": "",
        "/kept": "shop_kept",
    }


def test_run_writes_a_folder_where_it_is_being_read(shop, jobs):
    Path("static").mkdir()
    Path("static/page").write_text("1")
    assets = {"image": "app:1", "profiles": ["tools"], "volumes": ["./static:/static"]}
    write(web={"image": "app:1", "volumes": ["./static:/static:ro"]}, assets=assets)
    shop.must("compose up -d")
    shop.must("compose run assets ls")
    assert jobs[0].node_id == shop.cluster.running("shop_web")[0].node_id


def test_up_ends_with_the_named_service_although_another_waits_for_it(shop):
    write(schema="seed:1", web={"image": "app:1", **AFTER_MIGRATION})
    shop.must("compose up --exit-code-from schema")
    assert not shop.cluster.running("shop_web")


def test_run_takes_no_dependency_on_a_lost_node_for_ready(shop):
    db = {"image": "db:1", "volumes": ["data:/data"], "deploy": {"placement": {"constraints": ["node.hostname == n3"]}}}
    write(top={"volumes": {"data": {}}}, db=db, web={"image": "app:1", "depends_on": ["db"]})
    shop.must("compose up -d")
    on_loop(shop.write_data)
    shop.cluster.lose_node("n3")
    assert "its dependency shop_db has failed" in shop.run("compose run web ls").err


def test_run_fails_if_no_node_fits(shop):
    write(web={"image": "app:1", "deploy": {"placement": {"constraints": ["node.hostname == none"]}}})
    assert "No suitable node" in shop.run("compose run web ls").err


def test_run_gets_its_files_also_if_it_starts_a_dependency(shop, jobs):
    Path("app").mkdir()
    Path("app/code").write_text("1")
    write(db="db:1", web={"image": "app:1", "volumes": ["./app:/app"], "depends_on": ["db"]})
    shop.must("compose run web ls")
    needed = data_references(jobs[0].spec.container)
    assert needed
    assert set(needed) <= set(shop.cluster.snapshot.configs)


def test_run_refuses_other_files_for_a_written_folder(shop):
    def write_there():
        (task,) = shop.cluster.running("shop_web")
        task.status.container.written_binds.append("/app")
        shop.cluster.core.put(task)
        shop.cluster.core.run(1)

    Path("app").mkdir()
    Path("app/code").write_text("1")
    write(web={"image": "app:1", "volumes": ["./app:/app"]})
    shop.must("compose up -d")
    on_loop(write_there)
    assert list(shop.cluster.snapshot.all_of(VOLUME.number))
    shop.must("compose run web ls")
    Path("app/code").write_text("2")
    done = shop.run("compose run web ls")
    assert (done.code, "swarm-cli up -d" in done.err) == (1, True)


def test_run_meets_the_policy_and_the_guards_for_mounts(shop):
    volumes = {"volumes": {"one": {}, "two": {}}}
    write(top=volumes, web={"image": "app:1", "volumes": ["one:/data"]})
    shop.must("compose up -d")
    on_loop(shop.write_data)
    write(top=volumes, web={"image": "app:1", "volumes": ["two:/data"]})
    assert "--allow-mount-changes" in shop.run("compose run web ls").err
    write(top=volumes, web={"image": "app:1", "volumes": ["one:/data"], "privileged": True})
    assert "does not allow" in shop.run("compose run web ls").err


# ------------------------------------------------------------------------------------------- stop, start, restart, rm


@both_forms
@pytest.mark.parametrize("lines", [["restart"], ["stop", "start"], ["stop", "stop", "restart"]])
def test_a_finished_seed_of_an_inactive_profile_does_not_run_again(shop, form, lines):
    write(web="app:1", seed={"image": "seed:1", "profiles": ["seed"]})
    shop.must("--profile seed up")
    before = task_ids(shop, "seed")
    for line in lines:
        shop.must(form + line)
    assert task_ids(shop, "seed") <= before
    assert shop.cluster.running("shop_web")
    shop.must(f"{form}restart seed")
    assert task_ids(shop, "seed") - before


@both_forms
@pytest.mark.parametrize("command", ["stop", "kill"])
def test_stop_and_kill_mean_the_given_file_whose_services_stay_stopped(shop, form, command):
    write(web="app:1")
    write("monitor.yaml", monitor={"image": "db:1", "restart": "always"})
    shop.must("compose up -d")
    shop.must("compose -f=monitor.yaml up --detach=true")
    assert shop.must(f"{form}-f monitor.yaml {command}").out == "shop_monitor\n"
    shop.cluster.run(60)
    assert [is_stopped(shop.cluster.service(f"shop_{name}").spec) for name in ("web", "monitor")] == [False, True]
    assert [len(shop.cluster.running(f"shop_{name}")) for name in ("web", "monitor")] == [1, 0]


@both_forms
def test_a_signal_and_a_copy_reach_all_replicas_of_the_files_services(shop, form):
    write(web={"image": "app:1", "scale": 2})
    write("monitor.yaml", monitor="db:1")
    shop.must("up")
    shop.must("up -f monitor.yaml")
    assert shop.must(f"{form}kill -s HUP").out == "shop_web.1\nshop_web.2\n"
    shop.cluster.requests.clear()
    shop.must(f"{form}cp text web:/text")
    looked_into = {request.task_id for request in shop.cluster.requests if isinstance(request, StatPathRequest)}
    assert looked_into == task_ids(shop, "web")
    assert "--index" in shop.run(f"{form}cp - web:/").err


def test_for_the_short_forms_a_project_that_is_not_deployed_is_an_error(shop):
    write(web="app:1")
    lines = ("stop", "start", "restart web", "kill", "pause", "ps", "images")
    assert {shop.run(line).code for line in lines} == {1}


@pytest.mark.parametrize(
    "line",
    ["stop", "stop web", "start", "restart web", "ps -q web", "logs web", "rm -fs", "kill", "images", "top", "down"],
)
def test_a_project_that_is_not_deployed_is_no_error_but_a_mistyped_service_is(shop, line):
    write(web="app:1")
    assert shop.must(f"compose {line}").out == ""
    assert shop.run(f"compose {line.removesuffix(' web')} wbe").code == 1


def test_rm_removes_what_has_ended_and_nothing_else(shop):
    write(web="app:1", db="db:1", seed="seed:1")
    shop.must("compose up -d")
    shop.must("compose kill web")
    shop.must("compose rm")
    assert deployed(shop) == {"web", "db", "seed"}, "no one has agreed"
    shop.must("compose rm -f")
    assert deployed(shop) == {"db"}
    assert "No stopped" in shop.must("compose rm -f db").err


def test_start_runs_a_failed_one_shot_again_and_restart_runs_no_schedule(shop):
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    nightly = {"image": "seed:1", "deploy": {"mode": "replicated-job", "x-schedule": "0 3 29 2 *"}}
    write(check={"image": "db:1", "restart": "no"}, nightly=nightly)
    shop.must("compose up -d")
    before = task_ids(shop, "check")
    for _ in range(2):
        shop.must("compose start")
        assert task_ids(shop, "check") - before
        before = task_ids(shop, "check")
    assert "nightly" not in shop.run("compose restart").out
    assert not task_ids(shop, "nightly")


def test_a_piped_file_is_read_once(shop):
    write(web="app:1")
    shop.must("up")
    Path("text").write_text(f"name: shop\n{Path('compose.yaml').read_text()}")
    for line in ("stop -f - web", "start -f - web", "restart -f - web", "kill -s HUP -f - web"):
        assert "shop_web" in shop.must(line).out
    shop.must("-f - run web ls")


def test_rm_keeps_what_a_service_needs_to_start_again(shop):
    write(schema="seed:1", web={"image": "app:1", **AFTER_MIGRATION})
    shop.must("compose up -d")
    shop.must("compose rm -f")
    shop.must("compose restart web")
    shop.must("service rm shop_schema")
    assert "shop_schema is not deployed" in shop.run("compose restart web").err


def test_ps_calls_only_a_service_that_has_finished_a_success(shop):
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    write(web="app:1", test="db:1", seed="seed:1")
    shop.must("compose up -d")
    shop.must("compose stop")
    assert shop.must("compose ps -a --format '{{.Service}}={{.ExitCode}}'").out == "seed=0\ntest=1\nweb=143\n"


def test_ps_answers_the_keys_filters_and_templates_of_compose(shop):
    write(web={"image": "app:1", "ports": ["8080:80"]}, db="db:1", seed="seed:1")
    shop.must("compose up -d")
    shop.must("compose stop db")
    (row,) = map(json.loads, shop.must("compose ps --format json").out.splitlines())
    assert (row["Service"], row["State"], row["Ports"]) == ("web", "running", "0.0.0.0:8080->80/tcp")
    assert shop.must("compose ps --services --filter status=exited").out == "db\nseed\n"
    assert shop.must("compose ps -a --format '{{.Service}}={{.ExitCode}}' seed").out == "seed=0\n"


# ------------------------------------------------------------------------------------------------------------ flags


def test_the_project_directory_gives_the_name_and_the_variables(shop, tmp_path):
    (tmp_path / "other").mkdir()
    (tmp_path / "other/.env").write_text("TAG=2\n")
    write(web="app:$TAG")
    shop.must("compose --ansi never --project-directory ../other -f compose.yaml up -d --quiet-pull")
    assert shop.cluster.service("other_web").spec.task.container.image == "app:2"


@both_forms
def test_a_variable_without_a_value_comes_from_the_project_or_stays_that_of_the_service(shop, jobs, form):
    Path(".env").write_text("OF_FILE=1\n")
    write(web={"image": "app:1", "environment": {"OF_SERVICE": "kept"}})
    shop.must(f"{form}run -e OF_FILE -e OF_SERVICE -e EMPTY= web ls")
    assert list(jobs[0].spec.container.env) == ["OF_SERVICE=kept", "OF_FILE=1", "EMPTY="]


def test_what_follows_the_service_belongs_to_the_users_program(shop, jobs):
    write(web="app:1")
    shop.must("compose run -Te --no-color=true --rm=true web --no-color -v --detach=false")
    container = jobs[0].spec.container
    assert (list(container.env), list(container.args)) == (["--no-color=true"], ["--no-color", "-v", "--detach=false"])


@pytest.mark.parametrize(
    "line",
    [
        "compose up -d --with-registry-auth",
        "stack up -c compose.yaml --with-registry-auth --resolve-image always --detach=false shop",
        "service create --name shop_web --with-registry-auth --no-resolve-image --detach=false registry.test/app:1",
    ],
)
def test_a_login_that_comes_with_a_deploy_belongs_to_its_service(shop, tmp_path, line):
    shop.cluster.nodes.engines.registry["registry.test/app:1"] = digest_of(b"private")
    (tmp_path / "docker").mkdir()
    login = {"auth": base64.b64encode(b"ann:hush:hush").decode()}
    (tmp_path / "docker/config.json").write_text(json.dumps({"auths": {"https://registry.test": login}}))
    write(web="registry.test/app:1", seed="seed:1")
    shop.must(line)
    shop.must("compose rm -f")
    secrets = {name_of(secret): secret.spec.data for secret in shop.cluster.snapshot.secrets.values()}
    assert secrets == {"shop_web_registry.registry.test": b"hush:hush"}
    assert b"hush" not in b"".join(stack.SerializeToString() for stack in shop.cluster.snapshot.stacks.values())


def test_a_login_that_the_registry_refuses_replaces_none_that_works(shop, tmp_path):
    def log_in(password):
        config = {"auths": {"registry.test": {"username": "ann", "password": password}}}
        (tmp_path / "docker/config.json").write_text(json.dumps(config))

    registry = shop.cluster.nodes.engines.registry
    registry["registry.test/app:1"] = digest_of(b"private")
    (tmp_path / "docker").mkdir()
    write(web="registry.test/app:1")
    log_in("good")
    shop.must("compose up -d --with-registry-auth")
    del registry["registry.test/app:1"]
    shop.must("compose up -d --with-registry-auth")
    log_in("expired")
    assert shop.run("compose up -d --with-registry-auth").code == 1
    assert shop.cluster.get(SECRET, "shop_web_registry.registry.test").spec.data == b"good"
