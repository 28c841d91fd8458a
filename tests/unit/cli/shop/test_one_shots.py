"""A one-shot of a compose file runs once, and to its end."""

import pytest
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import RESTART_ORIGIN_DEFAULT, TASK_STATE_COMPLETE, TASK_STATE_FAILED

from tests.unit.cli.shop import test_compose_form
from tests.unit.cli.shop.test_compose_form import AFTER_MIGRATION, DEPLOY_WITHOUT_WAITING, task_ids, write
from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long

shop = test_compose_form.shop
WEB = {"image": "app:1", **AFTER_MIGRATION}


def begin_migration(shop, **keys):
    write(schema={"image": "db:1", **keys}, web=WEB)
    shop.must(DEPLOY_WITHOUT_WAITING)
    (task,) = shop.cluster.running("shop_schema")
    return task


def still_runs(shop, task):
    return task.id in shop.cluster.snapshot.tasks and is_wanted(shop.cluster.snapshot.tasks[task.id])


@pytest.mark.parametrize("is_update", [False, True])
@pytest.mark.parametrize(
    ("keys", "web"),
    [({}, WEB), ({}, "app:1"), ({"deploy": {"mode": "replicated-job"}}, WEB)],
    ids=["awaited", "not awaited", "job"],
)
def test_a_failed_migration_is_a_problem_and_only_up_runs_it_again(shop, keys, web, is_update):
    before = set()
    if is_update:
        write(schema={"image": "seed:1", **keys}, web=web)
        shop.must("up")
        before = task_ids(shop, "schema")
    shop.cluster.end_image("db:1", TASK_STATE_FAILED)
    write(schema={"image": "db:1", **keys}, web=web)
    assert shop.run("up").code == 1
    assert len(task_ids(shop, "schema") - before) == 1
    assert "'restart: on-failure' in its file" in " ".join(shop.run("status").out.split())
    assert shop.run("up").code == 1
    assert len(task_ids(shop, "schema") - before) == 2


@pytest.mark.parametrize(
    ("condition", "code", "runs"),
    [*(("service_started", code, 1) for code in (1, 134, 255)), ("service_started", 137, 2), ("service_healthy", 1, 2)],
)
def test_a_dependent_that_awaits_only_the_start_does_not_get_a_failed_program_repeated(shop, condition, code, runs):
    write(schema="db:1", web={"image": "app:1", "depends_on": {"schema": {"condition": condition}}})
    shop.must(DEPLOY_WITHOUT_WAITING)
    on_loop(shop.cluster.core.end_task, *shop.cluster.running("shop_schema"), TASK_STATE_FAILED, code)
    shop.cluster.run(60)
    assert len(task_ids(shop, "schema")) == runs


def test_an_unchanged_file_after_the_upgrade_changes_nothing_but_the_rule(shop):
    set_cluster_version(shop.cluster, "0.7")
    write(schema="seed:1", web=WEB)
    shop.must("up")
    tasks, before = task_ids(shop, "schema", "web"), shop.cluster.service("shop_schema")
    set_cluster_version(shop.cluster, "0.8")
    shop.must("up")
    after = shop.cluster.service("shop_schema")
    assert (task_ids(shop, "schema", "web"), after.spec_version) == (tasks, before.spec_version)
    assert (before.HasField("restart_origin"), after.restart_origin) == (False, RESTART_ORIGIN_DEFAULT)


def test_a_rollback_restores_that_the_file_named_no_policy(shop):
    write(web="app:1")
    shop.must("up")
    write(web={"image": "app:2", "restart": "on-failure"})
    shop.must("up")
    assert shop.cluster.service("shop_web").restart_origin != RESTART_ORIGIN_DEFAULT
    shop.must("rollback")
    assert shop.cluster.service("shop_web").restart_origin == RESTART_ORIGIN_DEFAULT


def test_a_drain_and_a_deploy_wait_for_a_migration_and_say_how_to_end_it(shop):
    task = begin_migration(shop)
    way_out = f"'swarm-cli task kill {task.id}'"
    assert way_out in shop.must(f"node update --availability maintenance {task.node_id}").err
    assert way_out in shop.must(f"node drain {task.node_id}").err
    assert way_out in shop.run(f"node drain --wait --timeout 200ms {task.node_id}").err.splitlines()[-1]
    write(schema="seed:1", web=WEB)
    assert way_out in shop.run("up --wait-timeout 0.2").err
    assert still_runs(shop, task)
    on_loop(shop.cluster.core.end_task, task, TASK_STATE_COMPLETE)
    shop.cluster.run(60)
    shop.must("up")
    shop.must(f"node drain --wait {task.node_id}")
    assert len(task_ids(shop, "schema")) == 2


def test_a_pruned_migration_ends_by_itself_or_with_down(shop):
    task = begin_migration(shop)
    write(web="app:1")
    shop.must(f"{DEPLOY_WITHOUT_WAITING} --prune")
    shop.cluster.run(60)
    assert still_runs(shop, task)
    shop.must("down")
    assert not still_runs(shop, task)


@pytest.mark.parametrize("command", ["stop", "down"])
def test_stop_and_down_do_not_wait(shop, command):
    task = begin_migration(shop)
    shop.must(command)
    assert not still_runs(shop, task)
