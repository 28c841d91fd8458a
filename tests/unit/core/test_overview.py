"""The overview's rows and problems. After every commit, what a reader was sent must equal a picture made afresh."""

import inspect
import re
from contextlib import suppress

import pytest
from swarm_api.objects_pb2 import TaskStatus
from swarm_api.raft_pb2 import ManagerReport
from swarm_api.specs_pb2 import Permission, RoleBinding, ServiceSpec
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    RestartPolicy,
    TaskState,
    UpdateConfig,
)
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.other_namespaces import without_others
from swarm_manager.core.access.subjects import EVERYTHING
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.cluster import warnings
from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.overview import picture as picture_module
from swarm_manager.core.overview.difference import difference, shown_changes, shown_whole
from swarm_manager.core.overview.managers import Managers
from swarm_manager.core.overview.nodes import node_row
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.overview.warnings import WORDING
from swarm_manager.core.state.machine import Outcome
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, ns

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.manager.stores import furnished
from tests.unit.overview_reader import OverviewReader

pytestmark = pytest.mark.rest


class Watched(SimulatedCluster):
    """A cluster of three nodes whose overview someone follows."""

    def __init__(self, *specs: ServiceSpec) -> None:
        self.picture, self.managers, self.reader = Picture(), Managers(), OverviewReader()
        self.history: list[list[str]] = [[]]  # the titles, each time that they changed
        super().__init__("n1", "n2", "n3")
        for spec in specs:
            self.create(spec)
        self.run(1)

    def submit(self, entry: ChangeSet) -> Outcome:
        outcome = super().submit(entry)
        self.look()
        return outcome

    def run(self, seconds: float = 0.0) -> None:
        super().run(seconds)
        self.look()

    def look(self) -> None:
        if not self.picture.holds_at(self.moment()):
            changed = difference(self.picture, next_picture(self.picture, self.moment()))
            self.picture = changed.new
            self.reader.apply(b"".join(shown_changes(changed, EVERYTHING)))
        fresh = self.opened_by(EVERYTHING)
        assert (self.reader.rows, self.reader.problems) == (fresh.rows, fresh.problems)
        unwatched = next_picture(Picture(), self.moment()._replace(is_watched=False))
        assert unwatched.findings == self.picture.findings
        assert all(problem.reason and problem.remedy.action for problem in fresh.problems)
        if fresh.titles != self.history[-1]:
            self.history.append(fresh.titles)

    def moment(self) -> Moment:
        return Moment(self.snapshot, self.managers, self.now_ns, self.wall_ahead_ns)

    def opened_by(self, allowed: Grants) -> OverviewReader:
        reader = OverviewReader()
        reader.apply(b"".join(shown_whole(next_picture(Picture(), self.moment()), allowed)))
        return reader

    def break_image(self, image: str, how: "TaskState.ValueType" = TASK_STATE_FAILED) -> None:
        for worker in self.workers.values():
            worker.broken_images[image] = how


def test_ordinary_work_is_never_a_problem() -> None:
    cluster = Watched(service_spec("web", replicas=3))
    cluster.update("web", image="app:2", replicas=2)
    cluster.run(100)
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.end_task(cluster.running("web")[0])  # a single crash
    cluster.run(20)
    running = dict.fromkeys(("web", "web.1", "web.2"), "running")
    assert cluster.reader.states == {"n1": "drained", "n2": "ready", "n3": "ready", **running}
    cluster.remove("web")
    cluster.run(20)
    assert (set(cluster.reader.rows), cluster.history) == ({"n1", "n2", "n3"}, [[]])


def test_an_unready_task_is_a_problem_until_it_passes() -> None:
    cluster = Watched(service_spec("db", replicas=2))
    task = cluster.running("db")[0]
    cluster.set_ready(task, is_ready=False)
    assert [cluster.reader.states[name] for name in ("db", "db.1", "db.2")] == ["unready", "unready", "running"]
    cluster.set_ready(task, is_ready=True)
    assert cluster.history == [[], ["db.1 is not ready"], []]


def test_a_lost_node_is_one_problem() -> None:
    agent = service_spec("agent")
    getattr(agent, "global").SetInParent()
    cluster = Watched(service_spec("web", replicas=6), agent)
    cluster.lose("n2")
    cluster.run(30)
    assert (cluster.reader.states["n2"], cluster.reader.states["agent.n2"]) == ("down", "unknown")
    cluster.connect("n2")
    cluster.run(30)
    assert cluster.history == [[], ["Node n2 is down"], []]


def test_a_reboot_in_maintenance_is_none() -> None:
    cluster = Watched(service_spec("web", replicas=3))
    cluster.set_availability("n2", NODE_AVAILABILITY_MAINTENANCE)
    cluster.lose("n2")
    cluster.run(30)
    assert (cluster.reader.states["n2"], cluster.history) == ("rebooting", [[]])


@pytest.mark.parametrize(
    ("end", "lifetime_s", "title"),
    [
        (TASK_STATE_FAILED, 1, "web.3 does not start"),
        (TASK_STATE_FAILED, 20, "web.3 keeps crashing"),
        (TASK_STATE_COMPLETE, 1, "web.3 does not start"),
    ],
)
def test_a_crash_loop_is_one_steady_problem(end: "TaskState.ValueType", lifetime_s: int, title: str) -> None:
    cluster = Watched(service_spec("web", replicas=3))
    for _ in range(4):
        cluster.run(lifetime_s)
        cluster.end_task(crashed := cluster.running("web")[2], end)
        while len(cluster.running("web")) < 3:
            cluster.run(1)
    assert (cluster.reader.problems[0].log_task_id, cluster.reader.states["web.3"]) == (crashed.id, "failing")
    commits = cluster.commits
    cluster.run(60)
    assert (cluster.history, cluster.commits) == ([[], [title], []], commits), "time alone ends it"


def test_rejected_tasks_share_a_problem_without_a_log() -> None:
    cluster = Watched()
    cluster.break_image("app:1", TASK_STATE_REJECTED)
    cluster.create(service_spec("web", replicas=3))
    cluster.run(8)
    assert (cluster.reader.titles, cluster.reader.problems[0].log_task_id) == (["web.1 and 2 more do not start"], "")


def test_a_task_without_a_node_is_a_problem_once_that_lasts() -> None:
    spec = service_spec("web")
    spec.task.placement.constraints.append("node.labels.gpu == yes")
    cluster = Watched(spec)
    assert cluster.reader.states["web.1"] == "pending"
    cluster.run(5)
    assert "node.labels.gpu" in cluster.reader.problems[0].reason
    waiting = copy_of(cluster.wanted("web")[0])
    waiting.status.waiting_for = TaskStatus.WAITING_FOR_DATA
    cluster.put(waiting)
    assert cluster.history == [[], ["web.1 cannot be placed"], ["web.1 has lost its data"]]


def test_a_task_that_was_stopped_by_a_forgotten_order_is_replaced_whatever_its_policy():
    spec = service_spec("web")
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    cluster = Watched(spec)
    cluster.end_task(cluster.running("web")[0], TaskState.TASK_STATE_SHUTDOWN)
    cluster.run(30)
    assert len(cluster.running("web")) == 1


@pytest.mark.parametrize(("is_job", "title"), [(True, "Job web has failed"), (False, "web.1 has failed")])
def test_a_failure_for_good_names_its_log_to_those_who_may_read_it(is_job: bool, title: str) -> None:
    spec = service_spec("web")
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    if is_job:
        spec.replicated_job.total_completions = spec.replicated_job.max_concurrent = 1
    cluster = Watched(spec)
    cluster.end_task(failed := cluster.running("web")[0])
    cluster.run(30)
    assert (cluster.history, cluster.reader.states["web.1"]) == ([[], [title]], "failed")
    assert cluster.reader.problems[0].log_task_id == failed.id
    limited = cluster.opened_by(Grants([RoleBinding(role="r")], {"r": [Permission(verbs=["get"], kinds=["service"])]}))
    assert (list(limited.states), limited.problems[0].log_task_id) == (["web"], "")


@pytest.mark.parametrize(
    ("action", "state"),
    [(UpdateConfig.FAILURE_ACTION_PAUSE, "update paused"), (UpdateConfig.FAILURE_ACTION_ROLLBACK, "rolled back")],
)
def test_a_failed_update_says_why_until_the_next(action: "UpdateConfig.FailureAction.ValueType", state: str) -> None:
    spec = service_spec("web", replicas=2)
    spec.update.failure_action = action
    cluster = Watched(spec)
    cluster.break_image("app:2")
    cluster.update("web", image="app:2")
    cluster.run(20)
    problem = cluster.reader.problems[-1]
    assert (cluster.reader.states["web"], problem.kind) == (state, state.replace(" ", "_"))
    assert "exit code 1" in problem.reason
    assert cluster.snapshot.tasks[problem.log_task_id].spec.container.image == "app:2"
    cluster.update("web", image="app:3")
    cluster.run(60)
    assert cluster.reader.problems == []


def test_missing_managers_are_named_once_their_absence_lasts() -> None:
    cluster = Watched()

    def titles(*silences_s: float, stale_since_ns: int = 0) -> list[str]:
        members = tuple(Health(f"n{number}", True, silence_s) for number, silence_s in enumerate(silences_s, 1))
        cluster.managers = Managers("n1", "", members, stale_since_ns)
        cluster.look()
        return cluster.reader.titles

    assert titles(0, 3, 0) == []
    assert titles(0, 30, 0) == ["The quorum is at risk", "Manager n2 is unreachable"]
    assert "n2" in cluster.reader.problems[0].remedy.action
    cluster.lose("n2")
    assert titles(0, 30, 0) == ["Node n2 is down", "The quorum is at risk"]
    assert titles(0, 30, 6, stale_since_ns=cluster.now_ns) == ["The managers have no quorum", "Node n2 is down"]
    assert "cannot reach n2 and n3" in cluster.reader.problems[0].reason


@pytest.mark.parametrize(("ended", "advice"), [(["n1"], "--token"), (["n1", "n2"], "--from-own-data")])
def test_a_join_token_is_advised_only_while_the_other_managers_can_take_it(ended: list[str], advice: str) -> None:
    cluster = Watched()
    members = [Health(name, True, 0) for name in ("n1", "n2", "n3")]
    nodes = {name: copy_of(node) for name, node in cluster.snapshot.nodes.items()}
    for name in ended:
        nodes[name].certificate_ends.seconds = 1
    view = furnished(*nodes.values()).snapshot
    assert f"swarm-cli rejoin {advice}" in warnings.node_warnings(view, members, cluster.now_ns)["n1"]


@pytest.mark.parametrize(("silence_of_n3_s", "is_advised"), [(0, True), (30, False)])
def test_replacing_a_manager_is_advised_only_with_a_quorum(silence_of_n3_s: float, is_advised: bool) -> None:
    cluster = Watched()
    members = [Health("n1", True, 0), Health("n2", True, 30), Health("n3", True, silence_of_n3_s)]
    assert ("promote" in warnings.node_warnings(cluster.snapshot, members, cluster.now_ns)["n2"]) == is_advised


def test_a_manager_that_does_not_run_is_not_shown_as_ready() -> None:
    cluster = Watched()
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.description.manager_problem = "The journal is damaged."
    view = furnished(node).snapshot
    assert node_row(view, node, Managers(), "").judgement.state == "unreachable"
    assert "The journal is damaged." in warnings.node_warnings(view, [], cluster.now_ns)["n1"]


def test_a_network_problem_marks_its_node() -> None:
    cluster = Watched()
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.description.network_problems.append("Network shop: its bridge cannot be made.")
    cluster.put(node)
    assert cluster.reader.titles == ["Node n1 has a network problem"]
    assert cluster.reader.rows["n1"].judgement.reason == node.description.network_problems[0]


def test_a_failed_part_of_a_worker_is_a_problem_and_an_alert_while_it_is_reported():
    cluster = Watched()
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.description.failed_parts["engine watch"] = "KeyError: 'shop_db'"
    cluster.put(node)
    (problem,) = cluster.reader.problems
    assert problem.title == "The part 'engine watch' of the worker on n1 has failed"
    assert "KeyError: 'shop_db'" in problem.reason
    assert "swarm-cli node logs n1" in problem.remedy.cli
    (alert,) = conditions(cluster.picture).values()
    assert (alert.kind, alert.subject) == ("part_failed", "n1")
    for shown in (problem, alert, node, cluster.reader.rows["n1"]):
        assert "shop_db" in str(shown)
        assert "shop_db" not in str(without_others(cluster.snapshot, Grants([], {}), shown))
    node = copy_of(cluster.snapshot.nodes["n1"])
    node.description.failed_parts.clear()
    cluster.put(node)
    assert cluster.reader.titles == []


def test_a_failed_part_of_a_follower_is_a_problem_without_any_commit():
    cluster = Watched()
    titles = []
    for failed_parts in ({}, {"tunnels": "KeyError: 7"}, {}):
        reports = {"n1": None, "n2": ManagerReport(failed_parts=failed_parts), "n3": None}
        members = tuple(Health(node_id, True, 0.0, report=report) for node_id, report in reports.items())
        cluster.managers = Managers("n1", "n1", members)
        cluster.look()
        titles.append(cluster.reader.titles)
    assert titles == [[], ["The part 'tunnels' of the manager on n2 has failed"], []]


def test_a_service_or_a_warning_that_cannot_be_judged_leaves_the_rest_of_the_overview(monkeypatch):
    cluster = Watched(service_spec("web"), service_spec("odd"))
    working = picture_module.service_row

    def row_unless_odd(service, *rest):
        return {}["row"] if service.spec.annotations.name == "odd" else working(service, *rest)

    monkeypatch.setattr(picture_module, "service_row", row_unless_odd)
    monkeypatch.setattr("swarm_manager.core.overview.review.channel_problems", lambda _: {}["channel"])
    moment = cluster.moment()._replace(guard=lambda _: suppress(KeyError))
    partial_picture = next_picture(Picture(), moment)
    assert [part.name for part in partial_picture.services.values() if part.rows] == ["web"]
    assert conditions(partial_picture) == {}
    monkeypatch.undo()
    later = next_picture(partial_picture, moment._replace(now_ns=partial_picture.due_ns))
    assert all(part.rows for part in later.services.values())


def test_what_a_node_keeps_failing_at_is_a_problem_until_it_works():
    cluster = Watched(service_spec("web"))
    (task,) = cluster.running("web")
    node = copy_of(cluster.snapshot.nodes[task.node_id])
    node.description.stuck_tasks[task.id] = "cannot remove the container: device is busy"
    cluster.put(node)
    assert cluster.reader.titles == [f"web.1 is stuck on {node.id}"]
    assert "device is busy" in cluster.reader.problems[0].reason
    node = copy_of(cluster.snapshot.nodes[task.node_id])
    node.description.stuck_tasks.clear()
    cluster.put(node)
    assert cluster.reader.titles == []


def test_every_kind_of_warning_has_a_title() -> None:
    kinds = set(re.findall(r'\("([a-z_]+)", ', inspect.getsource(warnings)))
    assert kinds == WORDING.keys() - {"port", "hidden_clients", "image_spare"}


def test_times_follow_a_wall_clock_that_was_set() -> None:
    cluster = Watched(service_spec("web"))
    cluster.lose("n3")
    since_ns, cluster.wall_ahead_ns = cluster.now_ns, 3600 * SECOND_NS
    cluster.run(5)
    assert ns(cluster.reader.problems[0].since) == since_ns + 3600 * SECOND_NS


def test_a_commit_leaves_other_services_alone() -> None:
    cluster = Watched(service_spec("web"), service_spec("db"))
    before = cluster.picture
    cluster.update("web", replicas=2)
    cluster.run(60)
    assert cluster.picture.services["s-db"] is before.services["s-db"]
    assert cluster.picture.nodes is before.nodes
