"""The life of a task on a node."""

import pytest
from swarm_api.types_pb2 import TaskState
from swarm_worker.core import events
from swarm_worker.core.effects import AwaitNodes, Forget, Prepare, Remove, Resync, Signal, Start, StartTimer
from swarm_worker.core.events import Health, Phase, Step
from swarm_worker.core.plan import DRAIN_S

from tests.unit.worker.story import Story, container, make_task


def kinds(effects: list[object]) -> list[str]:
    return [type(effect).__name__ for effect in effects]


def test_a_task_is_prepared_started_and_reported_running() -> None:
    story = Story()
    task = make_task()
    assert story.assigned(task) == [Prepare(task)]
    assert story.done(Step.PREPARE, container(Phase.CREATED)) == [Start("t1", "c1")]
    assert story.done(Step.START, container(pid=77)) == []
    assert story.states == ["accepted", "preparing", "ready", "starting", "running"]
    assert (story.last.container.container_id, story.last.container.pid) == ("c1", 77)


def test_a_task_desired_ready_is_prepared_but_not_started_until_it_is_wanted_running() -> None:
    story = Story()
    story.assigned(make_task(desired=TaskState.TASK_STATE_READY))
    assert story.done(Step.PREPARE, container(Phase.CREATED)) == []
    assert story.states[-1] == "ready"
    assert story.assigned(make_task(desired=TaskState.TASK_STATE_RUNNING)) == [Start("t1", "c1")]


def test_a_task_waits_for_its_network_and_says_why() -> None:
    story = Story()
    task = make_task(networks=["net1"])
    assert story.assigned(task) == [AwaitNodes("t1")]
    assert story.networks(net1="no bridge") == []
    assert story.last.message == "waiting for its network: no bridge"
    assert story.networks("net1") == [Prepare(task)]


def test_a_container_starts_when_the_firewall_knows_its_addresses() -> None:
    story = Story()
    story.networks("net1")
    task = make_task(networks=["net1"])
    assert story.assigned(task, applied=False) == [AwaitNodes("t1"), Prepare(task)]
    assert story.happens(events.NodesKnow("t1")) + story.done(Step.PREPARE, container(Phase.CREATED)) == []
    assert story.networks("net1") == [Start("t1", "c1")]


def test_a_prepared_container_does_not_start_without_the_rules_of_its_network() -> None:
    story = Story()
    story.networks("net1")
    story.assigned(make_task(networks=["net1"]))
    story.networks(**{"": "nft failed"})  # a problem of the whole node
    assert story.happens(events.NodesKnow("t1")) + story.done(Step.PREPARE, container(Phase.CREATED)) == []
    assert story.last.message == "waiting for its network: nft failed"
    assert story.networks("net1") == [Start("t1", "c1")]


def test_late_networking_delays_starts_but_no_stops() -> None:
    story = Story().brought_up(make_task())
    story.networks("net1")
    story.assigned(make_task("t2", networks=["net1"]), applied=False)
    story.happens(events.NodesKnow("t2"))
    assert story.done(Step.PREPARE, container(Phase.CREATED, task_id="t2", container_id="c2"), "t2") == []
    late = events.NetworksApplied(story.generation, frozenset({"net1"}), is_late=True)
    assert kinds(story.happens(late)) == ["Signal", "StartTimer"]
    assert story.networks("net1") == [Start("t2", "c2")]


@pytest.mark.parametrize("nodes_are_faster", [True, False])
def test_a_container_is_created_at_once_and_started_when_the_nodes_know_it(nodes_are_faster: bool) -> None:
    story, task = Story(), make_task(networks=["net1"])
    assert story.assigned(task) + story.networks("net1") == [AwaitNodes("t1"), Prepare(task)]
    known, created = events.NodesKnow("t1"), events.StepDone("t1", Step.PREPARE, container(Phase.CREATED))
    assert story.happens(known if nodes_are_faster else created) == []
    assert story.happens(created if nodes_are_faster else known) == [Start("t1", "c1")]
    assert story.happens(events.NodesKnow("gone")) == []


def test_a_task_that_ran_before_the_daemon_started_waits_for_no_node() -> None:
    assert Story(engine=False).assigned(make_task(networks=["net1"], state=TaskState.TASK_STATE_RUNNING)) == []


def test_a_task_waits_for_its_secrets_and_configs() -> None:
    story = Story()
    task = make_task()
    task.spec.container.secrets.add(secret_id="s1", secret_name="password")
    task.spec.container.configs.add(config_id="c1", config_name="settings")
    assert story.assigned(task) == []
    assert story.last.message == "waiting for password, settings"
    assert story.assigned(task, files=frozenset({"secret/s1"})) == []
    assert story.assigned(task, files=frozenset({"secret/s1", "config/c1"})) == [Prepare(task)]


def test_a_task_is_running_only_after_its_health_check_passed() -> None:
    story = Story().brought_up(make_task(), Health.STARTING)
    assert story.states[-1] == "starting"
    story.happens(events.HealthChanged("t1", "c1", Health.HEALTHY))
    assert story.states[-1] == "running"


def test_a_health_result_may_arrive_before_the_answer_to_the_start() -> None:
    story = Story()
    story.assigned(make_task())
    story.done(Step.PREPARE, container(Phase.CREATED))
    story.happens(events.HealthChanged("t1", "c1", Health.HEALTHY))
    story.done(Step.START, container(health=Health.STARTING))
    assert story.states[-1] == "running"


@pytest.mark.parametrize("before", [Health.STARTING, Health.HEALTHY])
def test_an_unhealthy_task_fails_with_the_check_s_output_and_is_stopped(before: Health) -> None:
    story = Story().brought_up(make_task(), before)
    effects = story.happens(events.HealthChanged("t1", "c1", Health.UNHEALTHY, "connection\nrefused"))
    assert (story.states[-1], story.last.err) == ("failed", "unhealthy: connection refused")
    assert (story.last.unhealthy, story.last.message) == (True, "unhealthy")
    assert effects[0] == Signal("t1", "c1", "SIGTERM")
    story.happens(events.ContainerExited("t1", "c1", 143))
    assert story.states[-1] == "failed"


def test_a_task_that_ends_by_itself_is_complete() -> None:
    story = Story().brought_up(make_task())
    assert story.happens(events.ContainerExited("t1", "c1", 0)) == []
    assert (story.states[-1], story.last.err) == ("complete", "")


def test_a_task_that_something_else_stopped_has_not_finished() -> None:
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", 0, was_stopped=True))
    assert (story.states[-1], story.last.err) == (
        "failed",
        "stopped by another program, or with the engine (exit code 0)",
    )


def test_what_the_event_said_of_an_exit_counts_more_than_a_later_list() -> None:
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", 0))
    story.happens(events.EngineUp((container(Phase.EXITED, was_stopped=True),)))
    assert story.states[-1] == "complete"
    assert not story.machine.records["t1"].container.was_stopped  # type: ignore[union-attr]  # it has one


@pytest.mark.parametrize(
    ("exit_code", "oom", "why"),
    [(3, False, "exited with code 3"), (137, True, "out of memory (exit code 137)")],
)
def test_a_task_that_crashes_fails_with_the_reason(exit_code: int, oom: bool, why: str) -> None:
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", exit_code, oom))
    assert (story.states[-1], story.last.err) == ("failed", why)
    assert (story.last.container.exit_code, story.last.container.oom_killed) == (exit_code, oom)


def test_a_task_that_crashes_says_what_it_printed_last_and_keeps_it() -> None:
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", 1, last_output="Traceback:\nKeyError: 'PORT'"))
    assert story.last.err == "exited with code 1: KeyError: 'PORT'"
    story.happens(events.EngineUp((container(Phase.EXITED, exit_code=1),)))  # lists have no output
    assert story.machine.records["t1"].status().container.last_output == "Traceback:\nKeyError: 'PORT'"


def test_the_container_of_a_failed_task_is_kept_until_the_manager_drops_the_task() -> None:
    story = Story().brought_up(make_task())
    story.happens(events.ContainerExited("t1", "c1", 1))
    assert story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN)) == []
    assert story.assigned() == [Remove("t1", "c1")]
    assert story.done(Step.REMOVE) == [Forget("t1")]
    assert story.machine.idle


def test_a_task_is_stopped_then_reported_then_removed() -> None:
    story = Story().brought_up(make_task())
    task = make_task(desired=TaskState.TASK_STATE_REMOVE)
    task.spec.container.stop_signal = "SIGQUIT"
    task.spec.container.stop_grace_period.FromSeconds(3)
    assert story.assigned(task) == [Signal("t1", "c1", "SIGQUIT"), StartTimer("t1", 3.0, 1)]
    assert story.happens(events.ContainerExited("t1", "c1", 0)) == [Remove("t1", "c1")]
    assert (story.states[-1], story.last.container.exit_code) == ("shutdown", 0)
    assert story.done(Step.REMOVE) == []
    assert story.assigned() == [Forget("t1")]


def test_a_process_that_ignores_its_stop_signal_is_killed_after_the_grace_period() -> None:
    story = Story().brought_up(make_task())
    story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN))
    assert story.happens(events.TimerFired("t1", 1)) == [Signal("t1", "c1", "SIGKILL"), StartTimer("t1", 10.0, 2)]
    assert story.happens(events.TimerFired("t1", 1)) == [], "a timer that was replaced means nothing"
    assert kinds(story.happens(events.TimerFired("t1", 2))) == ["Signal", "StartTimer"], "it is killed until it is dead"


def test_a_new_grace_period_replaces_the_one_that_runs() -> None:
    story = Story().brought_up(make_task())
    story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN))
    hurried = make_task(desired=TaskState.TASK_STATE_SHUTDOWN)
    hurried.stop_grace_period.FromSeconds(1)
    assert story.assigned(hurried) == [StartTimer("t1", 1.0, 2)]
    assert story.assigned(hurried) == []
    assert story.happens(events.TimerFired("t1", 2))[0] == Signal("t1", "c1", "SIGKILL")


def test_a_task_is_not_stopped_before_it_is_out_of_load_balancing() -> None:
    story = Story().brought_up(make_task())
    assert story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN), applied=False) == []
    assert kinds(story.networks()) == ["Signal", "StartTimer"]


def test_a_task_that_other_nodes_reach_is_drained_before_it_is_stopped() -> None:
    story = Story().brought_up(make_task(networks=["net1"]))
    assert story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN, networks=["net1"]), applied=False) == []
    assert story.networks("net1") == [StartTimer("t1", DRAIN_S, 1, after_other_nodes=True, ends_when_unused=True)]
    assert story.networks("net1") == []
    assert story.happens(events.TimerFired("t1", 1)) == [Signal("t1", "c1", "SIGTERM"), StartTimer("t1", 10.0, 2)]
    assert kinds(story.happens(events.TimerFired("t1", 2))) == ["Signal", "StartTimer"]


def test_a_task_is_stopped_when_its_engine_is_back() -> None:
    story = Story().brought_up(make_task(networks=["net1"]))
    story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN, networks=["net1"]))
    story.happens(events.EngineDown("crashed"))
    assert story.happens(events.TimerFired("t1", 1)) == []
    assert kinds(story.happens(events.EngineUp((container(),)))) == ["StartTimer"]
    assert kinds(story.happens(events.TimerFired("t1", 2))) == ["Signal", "StartTimer"]


def test_a_task_that_never_ran_is_shut_down_at_once() -> None:
    story = Story()
    story.assigned(make_task(networks=["net1"]))
    assert story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN)) == []
    assert story.states == ["accepted", "preparing", "shutdown"]


def test_a_task_shut_down_in_the_middle_of_a_pull_is_reported_at_once_and_cleaned_up_later() -> None:
    story = Story()
    story.assigned(make_task())
    story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN))
    assert story.states[-1] == "shutdown"
    assert story.done(Step.PREPARE, container(Phase.CREATED)) == [Remove("t1", "c1")]


def test_a_container_that_the_engine_refuses_to_create_is_rejected() -> None:
    story = Story()
    story.assigned(make_task())
    assert story.happens(events.StepRefused("t1", Step.PREPARE, "no such image")) == []
    assert (story.states[-1], story.last.err) == ("rejected", "no such image")


def test_a_container_that_the_engine_refuses_to_start_fails_and_is_removed() -> None:
    story = Story()
    story.assigned(make_task())
    story.done(Step.PREPARE, container(Phase.CREATED))
    effects = story.happens(events.StepRefused("t1", Step.START, "port is taken"))
    assert (story.states[-1], story.last.err) == ("failed", "port is taken")
    assert effects == [Remove("t1", "c1")]


class TestWithoutAnEngine:
    def test_tasks_wait_for_the_engine_and_say_so(self) -> None:
        story = Story(engine=False)
        assert story.assigned(make_task()) == []
        assert story.last.message == "waiting for the Docker engine"
        assert kinds(story.happens(events.EngineUp(()))) == ["Prepare"]

    def test_running_tasks_stay_running_while_the_engine_is_away(self) -> None:
        story = Story().brought_up(make_task())
        before = len(story.reports)
        assert story.happens(events.EngineDown("crashed")) == []
        assert story.happens(events.EngineUp((container(),))) == []
        assert len(story.reports) == before

    def test_a_container_that_died_with_its_engine_is_reported_when_the_engine_is_back(self) -> None:
        story = Story().brought_up(make_task())
        story.happens(events.EngineDown("crashed"))
        story.happens(events.EngineUp((container(Phase.EXITED, exit_code=255),)))
        assert (story.states[-1], story.last.err) == ("failed", "exited with code 255")

    def test_a_container_removed_by_another_program_is_not_replaced(self) -> None:
        story = Story().brought_up(make_task())
        story.happens(events.EngineDown("crashed"))
        assert story.happens(events.EngineUp(())) == []
        assert (story.states[-1], "gone" in story.last.err) == ("failed", True)

    def test_a_step_without_answer_is_retried_after_a_new_list(self) -> None:
        story = Story()
        story.assigned(make_task())
        assert story.happens(events.StepDeferred("t1", Step.PREPARE, "no answer")) == [Resync()]
        story.happens(events.ListingBegan())
        assert kinds(story.happens(events.EngineUp(()))) == ["Prepare"]

    def test_a_start_that_found_no_network_is_repeated_and_is_not_the_task_s_failure(self) -> None:
        story = Story()
        story.assigned(make_task())
        made = container(Phase.CREATED)
        story.happens(events.StepDone("t1", Step.PREPARE, made))
        assert story.happens(events.StepDeferred("t1", Step.START, "network back not found")) == [Resync()]
        assert story.happens(events.EngineUp((made,))) == [Start("t1", "c1")]
        assert story.states[-1] == "starting"

    def test_a_start_whose_answer_was_lost_is_noticed(self) -> None:
        story = Story()
        story.assigned(make_task())
        story.done(Step.PREPARE, container(Phase.CREATED))
        story.happens(events.StepDeferred("t1", Step.START, "no answer"))
        assert story.happens(events.EngineUp((container(),))) == []
        assert story.states[-1] == "running"

    def test_a_stop_signal_that_was_lost_is_sent_again(self) -> None:
        story = Story().brought_up(make_task())
        story.happens(events.EngineDown("crashed"))
        assert story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN)) == []
        assert kinds(story.happens(events.EngineUp((container(),)))) == ["Signal", "StartTimer"]


class TestAdoption:
    def test_a_running_container_of_an_assigned_task_is_adopted(self) -> None:
        story = Story(engine=False)
        story.assigned(make_task())
        assert story.happens(events.EngineUp((container(),))) == []
        assert story.states[-1] == "running"

    def test_it_is_adopted_also_when_the_engine_answers_before_the_leader(self) -> None:
        story = Story(engine=False)
        story.happens(events.EngineUp((container(),)))
        assert story.assigned(make_task()) == []
        assert story.states[-1] == "running"

    def test_an_orphaned_container_stays_until_a_leader_has_confirmed_the_assignments(self) -> None:
        story = Story(engine=False, confirmed=False)
        story.assigned()
        assert story.happens(events.EngineUp((container(),))) == []
        story.confirmed = True
        assert story.assigned() == [Signal("t1", "c1", "SIGTERM"), StartTimer("t1", 10.0, 1)]
        assert story.happens(events.ContainerExited("t1", "c1", 0)) == [Remove("t1", "c1")]
        assert story.done(Step.REMOVE) == [Forget("t1")]
        assert story.reports == [], "its task is no longer assigned"

    def test_nothing_is_started_from_saved_assignments_alone(self) -> None:
        story = Story(confirmed=False)
        assert story.assigned(make_task()) == []
        story.confirmed = True
        assert kinds(story.assigned(make_task())) == ["Prepare"]

    def test_a_half_made_container_of_an_earlier_process_is_replaced(self) -> None:
        story = Story(engine=False)
        story.assigned(make_task())
        assert story.happens(events.EngineUp((container(Phase.CREATED),))) == [Remove("t1", "c1")]
        assert kinds(story.done(Step.REMOVE)) == ["Prepare"]

    def test_a_container_known_to_be_prepared_is_started(self) -> None:
        story = Story(engine=False)
        story.assigned(make_task(state=TaskState.TASK_STATE_READY))
        assert story.happens(events.EngineUp((container(Phase.CREATED),))) == [Start("t1", "c1")]

    def test_an_ended_container_is_reported_with_its_exit_code(self) -> None:
        story = Story(engine=False)
        story.assigned(make_task(state=TaskState.TASK_STATE_RUNNING))
        story.happens(events.EngineUp((container(Phase.EXITED, exit_code=2),)))
        assert (story.states[-1], story.last.container.exit_code) == ("failed", 2)

    def test_a_task_that_ran_and_whose_container_is_gone_gets_no_second_one(self) -> None:
        story = Story(engine=False)
        story.assigned(make_task(state=TaskState.TASK_STATE_RUNNING))
        assert story.happens(events.EngineUp(())) == []
        assert story.states[-1] == "failed"

    def test_a_second_container_of_a_task_is_removed(self) -> None:
        story = Story(engine=False)
        story.assigned(make_task())
        two = (container(Phase.CREATED, container_id="c0"), container())
        assert story.happens(events.EngineUp(two)) == [Remove("t1", "c0")]
        assert story.states[-1] == "running"

    def test_a_list_older_than_a_step_does_not_undo_it(self) -> None:
        story = Story()
        story.assigned(make_task())
        story.happens(events.ListingBegan())
        story.done(Step.PREPARE, container(Phase.CREATED))
        story.done(Step.START, container())
        assert story.happens(events.EngineUp(())) == []
        assert story.states[-1] == "running"


class TestNewSessions:
    def test_states_that_the_new_leader_may_not_know_are_reported_again(self) -> None:
        story = Story().brought_up(make_task())
        story.reports.clear()
        story.happens(events.TasksAssigned({"t1": make_task()}, 9, repeat=True))
        assert story.states == ["running"]

    def test_states_that_it_knows_are_not(self) -> None:
        story = Story().brought_up(make_task())
        story.reports.clear()
        story.happens(events.TasksAssigned({"t1": make_task(state=TaskState.TASK_STATE_RUNNING)}, 9, repeat=True))
        assert story.reports == []

    def test_a_recovered_cluster_learns_that_a_task_has_ended_which_it_still_wants(self):
        story = Story().brought_up(make_task())
        story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN, state=TaskState.TASK_STATE_FAILED))
        story.reports.clear()
        story.happens(events.TasksAssigned({"t1": make_task(state=TaskState.TASK_STATE_RUNNING)}, 9, repeat=True))
        assert story.states == ["failed"]

    def test_the_desired_state_never_goes_back(self) -> None:
        story = Story().brought_up(make_task())
        story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN))
        story.happens(events.ContainerExited("t1", "c1", 0))
        assert story.assigned(make_task()) == []
        assert story.states[-1] == "shutdown"

    def test_a_late_message_does_not_keep_a_task_that_is_about_to_stop(self) -> None:
        story = Story().brought_up(make_task())
        story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN), applied=False)
        assert kinds(story.assigned(make_task())) == ["Signal", "StartTimer"]

    def test_a_task_given_up_as_orphaned_is_stopped(self) -> None:
        story = Story().brought_up(make_task())
        effects = story.assigned(make_task(desired=TaskState.TASK_STATE_SHUTDOWN, state=TaskState.TASK_STATE_ORPHANED))
        assert kinds(effects) == ["Signal", "StartTimer"]
        assert story.states[-1] == "running", "nothing is reported beyond what the manager decided"


def test_a_one_off_task_starts_when_its_user_is_connected() -> None:
    story = Story()
    task = make_task()
    task.spec.one_off = True
    story.assigned(task)
    assert story.done(Step.PREPARE, container(Phase.CREATED)) == []
    assert story.happens(events.UserConnected("gone")) == []
    assert story.happens(events.UserConnected("t1")) == [Start("t1", "c1")]


@pytest.mark.parametrize("networks", [["net1"], []])
def test_the_end_of_a_process_is_reported_before_the_engine_says_how_it_ended(networks: list[str]) -> None:
    story = Story().brought_up(make_task(networks=networks))
    for container_id, exited in (("another", False), ("c1", True)):
        assert story.happens(events.ProcessEnded("t1", container_id)) == []
        assert (story.reports[-1].state, story.reports[-1].container.exited) == (TaskState.TASK_STATE_RUNNING, exited)


def test_a_task_does_not_report_the_arguments_that_its_init_quotes() -> None:
    task = make_task()
    task.spec.container.args[:] = ["psql postgres://ann:hunter2@db"]
    story = Story().brought_up(task)
    story.happens(events.ContainerExited("t1", "c1", 127, last_output="exec psql postgres://ann:hunter2@db failed"))
    assert story.last.err == "exited with code 127: exec psql (withheld) failed"
    assert story.last.container.last_output == "exec psql (withheld) failed"


def test_a_task_does_not_report_the_arguments_of_a_hook_that_cannot_start() -> None:
    task = make_task()
    story = Story().brought_up(task)
    story.machine.records["t1"].task.spec.container.post_start.add(command=["mysql -phunter2"])
    story.happens(events.HooksEnded("t1", before_stop=False, error='exec: "mysql -phunter2": not found'))
    assert story.last.err == 'post_start: exec: "mysql (withheld)": not found'
