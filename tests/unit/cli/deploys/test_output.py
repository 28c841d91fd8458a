"""What the terminal and the page say while a task is unproven, and after it has failed."""

import re

import pytest
from swarm_api.client.errors import NotConvergedError, UpdateStoppedError
from swarm_api.client.waiting import Convergence
from swarm_cli.render.progress import progress as display
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.service_problems import service_problems
from swarm_manager.core.overview.tasks import TaskJudge

pytestmark = pytest.mark.long

UNPROVEN = "does not listen on port 80 yet"


def piped(capsys, seconds):
    """Return the lines for an update that has these numbers of new tasks and these reasons, one for each second."""
    shown = display(quiet=False, clock=iter(range(len(seconds))).__next__)
    for running, reason in seconds:
        shown.show([Convergence("id", "web", False, 2, running, reason, done=not reason, is_update=bool(reason))])
    return capsys.readouterr().err.splitlines()


def page(cluster):
    """Return the states of the tasks, and the reasons of the problems by their kinds."""
    view, service, now_ns = cluster.snapshot, cluster.service("shop_web"), cluster.core.now_ns
    found = progress(view, service.id, now_ns)
    judge = TaskJudge(view, service, found, now_ns)
    states = [judge.row(task).judgement.state for task in cluster.tasks("shop_web") if judge.is_shown(task)]
    problems = service_problems(view, service, found, judge.troubles, now_ns)
    return states, {problem.kind: problem.reason for problem in problems}


def test_a_log_has_one_line_for_each_replaced_task(capsys):
    steps = ("assigned", "preparing", "ready", "starting")
    seconds = [(updated, f"task {updated + 1} is {step}") for updated in range(2) for step in steps]
    lines = piped(capsys, [*seconds, (2, "update in progress"), (2, "")])
    assert lines == ["web: 1 of 2 updated", "web: 2 of 2 updated", "web: 2 of 2 running (done)"]


def test_a_log_says_once_what_a_long_wait_is_for(capsys):
    lines = piped(capsys, [(0, "task 1 is starting")] + [(0, f"task 1 {UNPROVEN}")] * 100)
    assert lines == [f"web: 0 of 2 updated: task 1 {UNPROVEN}"]


def test_listings_say_that_a_task_does_not_listen(shop):
    shop.deploy("deaf", seconds=20)
    for command in ("ps", "service ps shop_web", "service ls"):
        assert UNPROVEN in shop.do(command).out
    assert "0/1" in shop.do("service ls").out
    assert page(shop.cluster) == (["starting"], {})

    shop.cluster.run(200)
    assert "did not listen in time" in shop.do("service ps shop_web").out


def test_the_returning_release_is_not_blamed_for_the_crash(shop):
    shop.cluster.hang_image("web:1")
    shop.deploy("crash", seconds=10)
    states, problems = page(shop.cluster)
    assert states == ["starting"]
    assert list(problems) == ["update_paused"]
    assert "No task serves now" in problems["update_paused"]


def test_a_failure_on_local_data_names_the_choices(empty):
    empty.up("1", volumes=["data:/data"])
    done = empty.up("deaf", volumes=["data:/data"])
    assert done.code == 1
    for part in ("the volume shop_data", "not started again", "backup"):
        assert part in done.err
    assert list(page(empty.cluster)[1]) == ["task_unready", "update_paused"]


@pytest.mark.parametrize("command", ["up", "compose up -d", "compose up -d --wait"])
def test_an_outage_begins_with_that_and_with_the_one_command_that_ends_it(empty, command):
    empty.up("1", volumes=["data:/data"])
    done = empty.up("crash", "", command=command, volumes=["data:/data"])
    error = done.err.partition("Error: ")[2]
    assert error.startswith("The service shop_web is down. "), done.err
    (advised,) = re.findall(r"'swarm-cli ([^']+)'", error)
    assert empty.do(advised).code == 0
    assert empty.running() == ["web:1"]


def test_a_crash_that_has_changed_no_data_is_no_outage(empty):
    empty.up("1", volumes=["data:/data"])
    empty.worker.harmless.add("web:crash")
    done = empty.up("crash", volumes=["data:/data"])
    assert done.code == 1
    assert "Now serving: 1 task of the earlier version" in done.err
    assert "is down" not in done.err
    assert "not started again" not in done.err


def test_a_route_does_not_count_a_successor_that_is_only_prepared(shop):
    shop.do("service update --route-add shop.test shop_web")
    shop.cluster.freeze_node("n1")
    shop.do("service update -d --image web:2 shop_web", seconds=1)
    assert " 1/1 " in shop.do("route ls").out


def test_the_time_to_listen_can_be_left_out_of_a_timeout(shop, client):
    shop.deploy("deaf", seconds=10)
    with pytest.raises(NotConvergedError, match=UNPROVEN):
        client.wait_converged("shop_web", timeout_s=0)

    with pytest.raises(UpdateStoppedError, match="does not listen on port 80 after 180s"):
        client.wait_converged("shop_web", timeout_s=0.01, after_proofs=True, on_progress=lambda _: shop.cluster.run(90))
