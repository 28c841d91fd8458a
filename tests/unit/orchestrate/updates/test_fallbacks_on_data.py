"""A slot with local data falls back if the old release still runs on its copy, or if nothing there has changed."""

import pytest
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import ServiceProgress
from swarm_api.naming import STACK_LABEL
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from swarm_manager.control.one_off_specs import one_off_spec
from swarm_manager.core.orchestrate.slot_data.newer_writers import MAX_NOTES
from swarm_manager.core.orchestrate.verdicts.failure_notes import outage_of
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports

from tests.unit.core.simulated import report
from tests.unit.orchestrate.staged import Staged

WEB = "nodes n1; create web volume=data; run 1"
IN_STACK = f"volume=data labels={STACK_LABEL}:s"
CRASHES = "broken app:2; update web image=app:2; run 10"
CRASHES_HARMLESSLY = f"harmless app:2; {CRASHES}"


def verdict(stage):
    cluster = stage.cluster
    return progress(cluster.snapshot, cluster.service("web").id, cluster.now_ns).verdict


def outage(stage):
    return outage_of(stage.cluster.snapshot, stage.cluster.service("web"))


def run_command(stage, image):
    spec = one_off_spec(stage.cluster.service("web").spec, RunStart(command=["migrate"]))
    spec.annotations.name, spec.task.container.image = "command", image
    stage.cluster.create(spec)
    stage.play("run 1; complete command; run 1")
    assert len(stage.cluster.snapshot.services) == 1


@pytest.mark.parametrize("setting", ["restart=any", "restart=none", "mode=global", "order=start-first"])
def test_a_release_that_has_changed_nothing_falls_back(setting):
    stage = Staged(f"nodes n1; create web volume=data {setting}; run 1; {CRASHES_HARMLESSLY}")
    assert stage.images() == ["app:1"]
    assert "damage" not in stage.update_message()
    assert outage(stage) == ""


def test_without_an_answer_the_service_is_down_and_one_command_ends_that():
    stage = Staged(f"{WEB}; {CRASHES}")
    assert verdict(stage) == ServiceProgress.VERDICT_UPDATE_PAUSED
    assert outage(stage).startswith("The service web is down. Run 'swarm-cli service rollback web' if")
    stage.play("rollback web; run 70")
    assert stage.images() == ["app:1"]


def test_nothing_falls_back_on_data_while_a_manager_of_0_7_may_lead():
    stage = Staged(WEB)
    cluster = copy_of(stage.cluster.snapshot.cluster)
    cluster.version = "0.7"
    stage.cluster.put(cluster)
    stage.play(CRASHES_HARMLESSLY)
    assert stage.images() == []


def test_every_common_volume_must_be_unchanged_but_not_a_new_one():
    stage = Staged("nodes n1; stuck app:2; create web volume=data; run 1")
    cluster = stage.cluster
    for source, images in (("cache", ["app:1"]), ("data", [])):
        spec = copy_of(cluster.service("web").spec)
        spec.task.container.image, spec.task.force_update = "app:2", len(source)
        del spec.task.container.mounts[1:]
        spec.task.container.mounts.add(type=spec.task.container.mounts[0].type, source="cache", target="/cache")
        cluster.set_spec("web", spec)
        stage.play("run 1")
        (new,) = cluster.wanted("web")
        news = cluster.workers["n1"].end(new.id, TASK_STATE_FAILED)
        news.status.container.unchanged_mounts.extend({"/data", "/cache"} - {f"/{source}"})
        cluster.commit(merge_reports(cluster.snapshot, "n1", [news], cluster.now))
        stage.play("run 10")
        assert stage.images() == images


@pytest.mark.parametrize(("migration", "images"), [("harmless tool:2", ["app:1"]), ("run", [])])
def test_a_migration_of_the_same_release_counts(migration, images):
    stage = Staged("nodes n1; create migrate image=tool:1 restart=none volume=data; run 1; complete migrate")
    stage.play(f"create web volume=data depends=migrate:completed; run 1; {migration}; harmless app:2; broken app:2")
    stage.play("update migrate image=tool:2; update web image=app:2; run 1; complete migrate; run 10")
    assert stage.images() == images


@pytest.mark.parametrize(
    ("image", "its_effect", "images"),
    [("tool:2", "run", []), ("tool:2", "harmless tool:2", ["app:1"]), ("app:1", "run", ["app:1"])],
    ids=["converts", "only reads", "of the old release"],
)
def test_a_command_before_the_deploy_counts_after_its_job_is_gone(image, its_effect, images):
    stage = Staged(f"{WEB}; {its_effect}")
    run_command(stage, image)
    stage.play(f"update web delay=1; run 1; {CRASHES_HARMLESSLY}")
    assert stage.images() == images


def test_what_a_command_has_changed_is_forgotten_once_a_release_has_worked_on_it():
    stage = Staged(WEB)
    run_command(stage, "app:3")
    stage.play("update web image=app:3; run 20")
    assert not stage.cluster.service("web").newer_writers
    assert not any(task.compared_for for task in stage.cluster.wanted("web"))
    stage.play(CRASHES_HARMLESSLY)
    assert stage.images() == ["app:3"]


def test_an_attempt_that_changes_nothing_does_not_undo_one_that_did():
    stage = Staged(f"{WEB}; {CRASHES}; harmless app:2; run 100")
    assert stage.images() == []


def test_a_second_bad_release_does_not_bring_old_code_to_what_the_first_has_changed():
    stage = Staged(f"{WEB}; {CRASHES}; harmless app:3; broken app:3; update web image=app:3; run 100")
    assert stage.images() == []


@pytest.mark.parametrize(("volume", "running"), [("data", 2), ("data-{{.Task.Slot}}", 1)])
def test_another_replica_counts_only_on_the_same_copy(volume, running):
    stage = Staged(f"nodes n1; create web replicas=2 volume={volume}; run 1; {CRASHES}")
    assert stage.images() == ["app:1"] * running
    assert outage(stage) == ""


def test_a_replica_that_has_changed_the_copy_holds_back_one_that_has_not():
    stage = Staged("nodes n1; create web replicas=2 parallelism=2 volume=data; run 1; update web image=app:2; run 1")
    stage.play("broken app:2; end web.1; harmless app:2; end web.2; run 30")
    assert stage.images() == []


@pytest.mark.parametrize(
    ("other", "images"),
    [(IN_STACK, ["app:1"]), (f"{IN_STACK} image=backup:1", []), ("volume=data", [])],
    ids=["queue worker", "another program", "another stack"],
)
def test_another_service_counts_only_with_the_code_of_the_old_release(other, images):
    stage = Staged(f"nodes n1; create web {IN_STACK}; create other {other}; run 1; {CRASHES}")
    assert stage.images() == images


def test_an_image_that_both_releases_have_says_nothing():
    stage = Staged(f"nodes n1; create web {IN_STACK}; create other {IN_STACK}; run 1")
    stage.play("update web force=1; run 1; broken app:1; end web.1; run 10")
    assert stage.images() == []


def with_new_worker():
    stage = Staged(f"nodes n1; create web {IN_STACK}; create worker {IN_STACK}; run 1; harmless app:2")
    stage.play("update web image=app:2; update worker image=app:2; run 1; broken app:2; end web.1; run 1")
    return stage


def test_the_wait_goes_on_until_the_last_task_of_the_release_has_stopped():
    stage = with_new_worker()
    assert verdict(stage) == ServiceProgress.VERDICT_WAITING
    stage.play("end worker.1; run 10")
    assert stage.images() == stage.images("worker") == ["app:1"]


def test_the_wait_ends_if_a_task_of_the_release_runs_on():
    stage = with_new_worker()
    stage.play("run 30")
    assert verdict(stage) == ServiceProgress.VERDICT_UPDATE_PAUSED
    assert outage(stage)
    stage.play("update web replicas=2; run 100")
    assert {task.spec.container.image for task in stage.cluster.wanted("web")} == {"app:2"}


@pytest.mark.parametrize(("before_s", "images"), [(700, ["app:1"]), (5, [])])
def test_a_service_that_was_changed_long_before_is_no_part_of_the_release(before_s, images):
    stage = Staged(f"{WEB}; create files volume=data image=nginx:1; run {before_s}; {CRASHES_HARMLESSLY}")
    assert stage.images() == images


def test_a_slow_answer_does_not_move_a_crash_out_of_the_monitored_time():
    stage = Staged(f"{WEB}; harmless app:2; update web image=app:2 monitor=5; run 3")
    cluster = stage.cluster
    (new,) = cluster.running("web")
    ending = report(new.id, TASK_STATE_RUNNING)
    ending.status.container.exited = True
    cluster.commit(merge_reports(cluster.snapshot, "n1", [ending], cluster.now))
    stage.play("run 5")
    assert verdict(stage) == ServiceProgress.VERDICT_WAITING
    stage.play("end web.1; run 10")
    assert stage.images() == ["app:1"]


def test_too_many_writers_count_as_a_change():
    stage = Staged(f"{WEB}; harmless tool:2")
    stage.play(f"create tool mode=replicated-job image=tool:2 volume=data replicas={MAX_NOTES + 1} max-concurrent=99")
    stage.play("run 1")
    assert len(stage.cluster.service("web").newer_writers) == 1
    stage.play(f"complete tool; {CRASHES_HARMLESSLY}")
    assert stage.images() == []
