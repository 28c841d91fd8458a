"""A slot whose update has failed takes its old release again, unless the new one may have changed its data."""

import pytest
from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_SHUTDOWN
from swarm_manager.core.state.status import merge_reports

from tests.unit.orchestrate.staged import Staged


def fail_at_start(stage, exit_code):
    cluster = stage.cluster
    (new,) = cluster.wanted("web")
    report = cluster.workers["n1"].end(new.id, TASK_STATE_FAILED)
    report.status.container.pid = exit_code  # a program that the engine refuses has none
    report.status.container.exit_code = exit_code
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report], cluster.now))
    stage.play("run 10")


@pytest.mark.parametrize("setting", ["restart=any", "restart=none", "mode=global"])
def test_the_old_release_returns_and_a_resume_tries_again(setting):
    stage = Staged(f"nodes n1; broken app:2; create web {setting}; run 1; update web image=app:2; run 10")
    assert stage.images() == ["app:1"]
    assert stage.update_message().startswith("update paused")
    stage.play("broken app:2 ok; resume-update web; run 10")
    assert stage.images() == ["app:2"]
    assert stage.update_message() == "update completed"


@pytest.mark.parametrize("committed", range(1, 3))
def test_a_new_leader_finishes_the_fallback(committed):
    stage = Staged("nodes n1; create web; run 1; update web image=app:2; run 1; broken app:2; end web.1")
    stage.cluster.plan_and_die(committed)
    stage.play("run 10")
    assert stage.images() == ["app:1"]


@pytest.mark.parametrize(("works_for_s", "images"), [(30, ["app:1"]), (2, [])], ids=["works again", "just started"])
def test_a_release_that_has_crashed_twice_returns_only_if_it_worked_again(works_for_s, images):
    stage = Staged(f"nodes n1; create web; run 40; end web.1; run 40; end web.1; run {works_for_s}")
    stage.play("broken app:2; update web image=app:2; run 10")
    assert stage.images() == images


def test_the_old_release_returns_after_more_bad_ones_than_the_history_keeps():
    stage = Staged("nodes n1; create web; run 1")
    for number in range(2, SERVICE_HISTORY_LIMIT + 4):
        stage.play(f"broken app:{number}; update web image=app:{number}; run 10")
        assert stage.images() == ["app:1"]


def test_old_code_does_not_get_data_on_which_the_new_release_has_run():
    stage = Staged("nodes n1; create web volume=data; run 1; update web image=app:2; run 1")
    stage.play("broken app:2; end web.1; run 10")
    assert stage.images() == []
    assert "the new version has run on" in stage.update_message()


@pytest.mark.parametrize(("exit_code", "images"), [(0, ["app:1"]), (1, [])], ids=["refused", "crashed"])
def test_a_command_that_the_engine_refuses_has_not_touched_the_data(exit_code, images):
    stage = Staged("nodes n1; stuck app:2; create web volume=data; run 1; update web image=app:2; run 1")
    fail_at_start(stage, exit_code)
    assert stage.images() == images


def test_a_stop_and_a_start_bring_no_old_code_to_the_data_of_a_starting_task():
    stage = Staged("nodes n1; stuck app:2; create web volume=data; run 1; update web image=app:2; run 1")
    stage.play("pause-update web; run; update web replicas=0; run 1; update web replicas=1; run 1")
    assert [task.spec.container.image for task in stage.cluster.wanted("web")] == ["app:2"]


@pytest.mark.parametrize(("exit_code", "images"), [(0, ["app:1"]), (1, [])], ids=["refused", "crashed"])
def test_a_slot_keeps_its_fallback_when_the_old_task_saves_as_it_stops(exit_code, images):
    stage = Staged("nodes n1; stuck app:2; create web; run 1")
    cluster = stage.cluster
    (old,) = cluster.running("web")
    stage.play("update web image=app:2")
    while old.id in [task.id for task in cluster.wanted("web")]:
        assert cluster.plan() or cluster.step_workers()
    report = cluster.workers["n1"].end(old.id, TASK_STATE_SHUTDOWN)
    report.status.container.anonymous_volumes.add(name="a" * 64, target="/data", has_data=True)
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report], cluster.now))
    stage.play("run 1")
    fail_at_start(stage, exit_code)
    assert stage.images() == images
    assert cluster.wanted("web")[0].spec.container.mounts[0].source == "a" * 64
    assert ("the new version has run on" in stage.update_message()) == (not images)


def test_the_message_names_the_volume_of_the_slot():
    stage = Staged("nodes n1; stuck app:2; create web volume=data-{{.Task.Slot}}; run 1; update web image=app:2; run 1")
    fail_at_start(stage, 1)
    assert "the volume data-1," in stage.update_message()
