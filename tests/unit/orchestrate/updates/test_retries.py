"""A failed update goes on when its image or its migration comes."""

import pytest
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import CreateServiceRequest, RemoveRequest, UpdateServiceRequest
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED
from swarm_manager.control.one_off_specs import one_off_spec

from tests.data_safety.answers import answers_of
from tests.data_safety.release_world import release_of
from tests.data_safety.run import parse, seeded_run
from tests.data_safety.stack_run import StackRun

pytestmark = pytest.mark.rest

deploys = pytest.mark.parametrize("deploy", ["0=unpushed", "all=good 0=unpushed", "all=good 0=renamed+unpushed"])


def running_releases(run):
    return {release_of(process.task) for host in run.world.hosts.values() for process in host.running()}


def after(steps):
    """Return the releases that run, and whether the deploy has succeeded."""
    with seeded_run(0, StackRun) as run:
        for step in parse(f"stack front,api started 1 order=stop-first; {steps}"):
            run.take(step)
        running = running_releases(run)
        latest = answers_of(run.world).history.revisions[0]
    return running, latest.outcome == latest.OUTCOME_SUCCEEDED


@deploys
def test_the_old_release_serves_until_the_image_arrives(deploy):
    assert after(f"deploy {deploy}; look") == ({"1-good"}, False)
    running, has_succeeded = after(f"deploy {deploy}; push")
    assert "2-unpushed" in running
    assert has_succeeded


@pytest.mark.parametrize("command", ["pause 0", "service-rollback 0", "stack-rollback"])
def test_a_users_word_stands(command):
    running, _ = after(f"deploy all=good 0=unpushed; {command}; push")
    assert running == {"1-good"}


def fail_deploy(stack):
    for image in ("old:80", "crashes:80"):
        stack.up({"web": {"image": image, "ports": ["8080:80"]}})
    assert stack.at_port(8080) == {"old"}
    stack.worker.broken_images.clear()


def start_command(stack):
    stack.request(CreateServiceRequest(spec=one_off_spec(stack.service("s_web").spec, RunStart(command=["migrate"]))))
    stack.run(1)
    return stack.tasks_with("crashes:80")[0]


@pytest.mark.parametrize("is_removed_first", [False, True])
@pytest.mark.parametrize(("end", "serving"), [(TASK_STATE_COMPLETE, "crashes"), (TASK_STATE_FAILED, "old")])
def test_a_crashed_release_is_tried_again_after_its_migration(stack, end, serving, is_removed_first):
    fail_deploy(stack)
    task = start_command(stack)
    if is_removed_first:
        stack.request(RemoveRequest(id=task.service_id), "RemoveService")
        stack.plan_until_done()
    stack.end_task(task, end)
    stack.settle()
    assert stack.at_port(8080) == {serving}


def migrate_while_starting(stack, end=TASK_STATE_COMPLETE):
    """Run a command to its end while the first tasks of `app:2` still run, and return those."""
    stack.run(2)
    starting = stack.tasks_with("app:2")
    stack.request(CreateServiceRequest(spec=one_off_spec(stack.service("s_web").spec, RunStart(command=["migrate"]))))
    stack.run(1)
    (command,) = (task for task in stack.tasks_with("app:2") if task.spec.one_off)
    stack.end_task(command, end)
    stack.request(RemoveRequest(id=command.service_id), "RemoveService")
    stack.plan_until_done()
    return starting


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
@pytest.mark.parametrize(("end", "serving"), [(TASK_STATE_COMPLETE, "app:2"), (TASK_STATE_FAILED, "old:1")])
def test_so_is_one_that_crashes_only_after_its_migration_has_ended(stack, order, end, serving):
    web = {"deploy": {"update_config": {"order": order, "monitor": "30s"}}}
    stack.up({"web": {**web, "image": "old:1"}})
    stack.deploy({"web": {**web, "image": "app:2"}})
    stack.end_task(*migrate_while_starting(stack, end))
    stack.settle()
    assert len(stack.tasks_with(serving)) == 1
    assert stack.service("s_web").update_status.failed == (serving == "old:1")


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
def test_tasks_that_began_together_may_crash_one_after_the_other(stack, order):
    web = {"deploy": {"replicas": 2, "update_config": {"order": order, "parallelism": 2, "monitor": "20s"}}}
    stack.up({"web": {**web, "image": "old:1"}, "jobs": {"image": "old:81", "depends_on": ["web"]}})
    stack.deploy({"web": {**web, "image": "app:2"}, "jobs": {"image": "new:81", "depends_on": ["web"]}})
    for task in migrate_while_starting(stack):
        if task.id in {running.id for running in stack.tasks_with("app:2")}:
            stack.end_task(task)
        stack.run(3)
    stack.settle()
    assert len(stack.tasks_with("app:2")) == 2
    assert stack.tasks_with("new:81")


def test_an_early_command_earns_one_try(stack):
    stack.up({"web": {"image": "old:1"}})
    stack.deploy({"web": {"image": "app:2"}})
    starting = migrate_while_starting(stack)
    stack.worker.broken_images["app:2"] = TASK_STATE_FAILED
    stack.end_task(*starting)
    stack.settle()
    status = stack.service("s_web").update_status
    assert (status.state, len(status.retried_after)) == (status.STATE_PAUSED, 1)
    assert stack.tasks_with("old:1")


def test_an_early_command_counts_for_the_rest_of_its_deploy(stack):
    stack.up({"web": {"image": "old:1"}, "jobs": {"image": "old:81", "depends_on": ["web"]}})
    stack.deploy({"web": {"image": "app:2"}, "jobs": {"image": "new:81", "depends_on": ["web"]}})
    stack.end_task(*migrate_while_starting(stack))
    stack.settle()
    assert stack.tasks_with("new:81")
    assert stack.has_converged("s_web")
    assert stack.has_converged("s_jobs")


def tries_after(stack, *commands):
    """Run each command to its end after a release that keeps crashing, and say whether that was tried again."""
    fail_deploy(stack)
    tries = []
    for command in commands:
        before = stack.service("s_web").update_status.resumed_at.ToNanoseconds()
        stack.worker.broken_images.clear()
        spec = one_off_spec(stack.service("s_web").spec, RunStart(command=[command]))
        stack.request(CreateServiceRequest(spec=spec))
        stack.run(1)
        task = stack.tasks_with("crashes:80")[0]
        stack.worker.broken_images["crashes:80"] = TASK_STATE_FAILED
        stack.end_task(task, TASK_STATE_COMPLETE)
        stack.settle()
        tries.append(stack.service("s_web").update_status.resumed_at.ToNanoseconds() != before)
    return tries


def test_a_command_from_cron_has_a_crashed_release_tried_only_once(stack):
    assert tries_after(stack, "cleanup", "cleanup", "migrate", "cleanup") == [True, False, True, False]


def test_commands_that_always_differ_do_not_have_it_tried_forever(stack):
    assert tries_after(stack, "a", "b", "c", "d") == [True, True, True, False]


def test_a_command_does_not_end_a_users_pause(stack):
    fail_deploy(stack)
    stack.request(UpdateServiceRequest(id="s_web", command=UpdateServiceRequest.COMMAND_PAUSE))
    stack.end_task(start_command(stack), TASK_STATE_COMPLETE)
    stack.settle()
    assert stack.at_port(8080) == {"old"}


@pytest.mark.parametrize("image", ["crashes:81", "new:81"], ids=["crashed too", "fell back with it"])
def test_so_is_the_rest_of_its_deploy(stack, image):
    stack.worker.broken_images["crashes:81"] = TASK_STATE_FAILED
    del stack.worker.broken_images["crashes:80"]
    stack.up({"web": {"image": "old:1"}, "jobs": {"image": "old:81", "depends_on": ["web"]}})
    stack.deploy({"web": {"image": "app:2"}, "jobs": {"image": image, "depends_on": ["web"]}})
    stack.run(2)
    stack.end_task(*stack.tasks_with("app:2"))
    stack.settle()
    assert stack.tasks_with("old:81")
    stack.worker.broken_images.clear()
    stack.request(CreateServiceRequest(spec=one_off_spec(stack.service("s_web").spec, RunStart(command=["migrate"]))))
    stack.run(1)
    stack.end_task(*stack.tasks_with("app:2"), TASK_STATE_COMPLETE)
    stack.settle()
    assert stack.tasks_with(image)
    assert stack.has_converged("s_jobs")


@pytest.mark.parametrize("migration", ["migrate", "job"])
@pytest.mark.parametrize("commits", [1, 2])
def test_a_migration_runs_when_its_image_arrives(migration, commits):
    with seeded_run(0, StackRun) as run:
        deploys = "deploy all=unpushed; " * commits
        for step in parse(f"stack front,{migration} started 1 order=stop-first; {deploys}push; look"):
            run.take(step)
        assert running_releases(run) == {f"{commits + 1}-unpushed"}


@pytest.mark.parametrize("migration", ["migrate", "job"])
def test_so_does_one_that_has_tried_to_pull_it(migration):
    with seeded_run(0, StackRun) as run:
        deploys = "deploy 1=crashes; deploy all=good 1=unpushed"
        for step in parse(f"stack front,{migration} started 1 order=stop-first; {deploys}; push; look"):
            run.take(step)
        assert running_releases(run) == {"3-good"}


def test_of_two_late_images_the_first_does_not_go_live_alone():
    with seeded_run(0, StackRun) as run:
        *before, look, push = parse("stack front,api started 1 order=stop-first; deploy all=unpushed; look; push")
        for step in before:
            run.take(step)
        run.world.push("api/web:2-unpushed")
        run.take(look)
        assert running_releases(run) == {"1-good"}
        run.take(push)
        assert running_releases(run) == {"2-unpushed"}


def test_an_update_whose_pull_fails_again_keeps_waiting():
    with seeded_run(0, StackRun) as run:
        *before, look, push = parse("stack front,api started 1 order=stop-first; deploy 0=unpushed; look; push")
        for step in before:
            run.take(step)
        run.push()
        del run.world.engines.registry["front/web:2-unpushed"]
        run.take(look)
        assert running_releases(run) == {"1-good"}
        run.take(push)
        assert "2-unpushed" in running_releases(run)
