"""A task that had started well comes back without a delay, and that lets no bad release pass."""

import pytest
from swarm_api.compose.convert_deploy import parse_restart
from swarm_api.types_pb2 import TASK_STATE_FAILED
from swarm_manager.core.orchestrate.verdicts.judge import judge
from swarm_manager.core.state.status import merge_reports
from swarm_manager.core.state.times import SECOND_NS, ns

from tests.unit.orchestrate.staged import Staged


def wait_s(stage, ending="end web.1"):
    """End the task, and return how long its successor is put off."""
    stage.play(f"{ending}; plan")
    (successor,) = stage.cluster.wanted("web")
    return max(0, ns(successor.start_after) - ns(stage.cluster.now)) // SECOND_NS


@pytest.mark.parametrize(
    ("settings", "ran_s", "expected_s"),
    [
        ("", 10, 0),
        ("restart=on-failure", 10, 0),
        ("", 9, 5),
        ("restart-delay=5", 60, 5),
        ("max-attempts=3", 60, 5),
        ("mode=replicated-job restart=on-failure", 60, 5),
    ],
)
def test_only_a_task_that_ran_for_ten_seconds_without_a_set_pace_restarts_at_once(settings, ran_s, expected_s):
    assert wait_s(Staged(f"nodes n1; create web {settings}; run {ran_s}")) == expected_s


@pytest.mark.parametrize("text", ["always", "unless-stopped", "on-failure", "no"])
def test_the_restart_key_of_compose_sets_no_pace(text):
    policy = parse_restart(text)
    assert not (policy.HasField("delay") or policy.max_attempts)


def test_an_exit_with_0_is_the_same():
    assert wait_s(Staged("nodes n1; create web; run 10"), "end web.1 complete") == 0


def test_the_time_before_it_ran_does_not_count():
    assert wait_s(Staged("nodes n1; create web; plan; sleep 60; run 3")) == 5


@pytest.mark.parametrize(("settings", "expected_s"), [("", 0), ("volume=data", 5), ("publish=host/90:90", 5)])
def test_an_unhealthy_task_gets_time_to_free_what_its_successor_needs(settings, expected_s):
    stage = Staged(f"nodes n1; create web {settings}; run 60")
    cluster = stage.cluster
    report = cluster.workers["n1"].end(stage.running_ids()[0], TASK_STATE_FAILED)
    report.status.unhealthy = True
    cluster.commit(merge_reports(cluster.snapshot, "n1", [report], cluster.now))
    assert wait_s(stage, "plan") == expected_s


def test_a_crash_loop_backs_off():
    stage = Staged("nodes n1; create web; run 12")
    waits_s = []
    for _ in range(8):
        waits_s.append(wait_s(stage))
        stage.play(f"run {waits_s[-1] + 12}")
    assert waits_s == [0, 0, 0, 10, 20, 40, 60, 60]


def fate_of_release(settings, crashes_after_s):
    """Return how the update ends, whether the old release runs at the end, and whether the new one counts as bad."""
    stage = Staged(f"nodes n1; create web {settings}; run 60; update web image=app:2; run")
    cluster = stage.cluster
    for _ in range(150):
        stage.play("run 1")
        for task in cluster.running("web"):
            ran_ns = ns(cluster.now) - ns(task.status.running_since)
            if task.spec.container.image == "app:2" and ran_ns >= crashes_after_s * SECOND_NS:
                cluster.end_task(task)
    verdict = judge(cluster.snapshot, cluster.service("web"), ns(cluster.now))
    return cluster.service("web").update_status.state, "app:1" in stage.images(), verdict.is_crashing


@pytest.mark.parametrize("crashes_after_s", [12, 30])
@pytest.mark.parametrize(
    "settings",
    ["", "replicas=3", "replicas=3 delay=20", "monitor=40", "replicas=3 monitor=40", "monitor=40 on-failure=rollback"],
)
def test_a_release_that_crashes_late_fares_as_it_does_with_a_delay(settings, crashes_after_s):
    fate = fate_of_release(settings, crashes_after_s)
    assert fate == fate_of_release(f"{settings} restart-delay=5", crashes_after_s)
    _, has_old_release, is_crashing = fate
    assert has_old_release or is_crashing
