"""Updates whose new tasks pass their checks, and answer requests with errors."""

import pytest
from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.naming import STACK_LABEL
from swarm_api.node_readings_pb2 import ReadAnswersResponse
from swarm_api.objects_pb2 import RoutePause, UpdateStatus
from swarm_api.types_pb2 import RESTART_ORIGIN_DEFAULT, TASK_STATE_COMPLETE, Mount, RestartPolicy, UpdateConfig
from swarm_manager.control.service_updates import restarted, resumed, rolled_back
from swarm_manager.core.orchestrate.verdicts.failure_notes import failure_notes
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.orchestrate.verdicts.stack_outcome import way_forward
from swarm_manager.core.overview.recent_deploys import with_recent_deploy
from swarm_manager.core.overview.release_trial import Trial, attempt_of, is_on_trial, judged_routes
from swarm_manager.core.overview.route_faults import forget_past_outages
from swarm_manager.core.routes.error_rate import ErrorRate
from swarm_manager.core.routes.pauses import owner_of
from swarm_manager.core.routes.probes import Probes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.store.managers import cluster_of

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.core.test_routes import routed

pytestmark = pytest.mark.rest

GOOD, BAD = "app:1", "app:bad"


class Site(SimulatedCluster):
    """The service web, each of whose tasks gets four requests a second, with a leader that reads the answers."""

    def __init__(self, replicas=1, *, name="web", volume="", database=False, **update):
        super().__init__("n1")
        self.name = name
        spec = routed(self.name, replicas=replicas)
        spec.annotations.labels[STACK_LABEL] = "shop"
        spec.task.container.image = GOOD
        spec.update.CopyFrom(UpdateConfig(parallelism=1, **update))
        if volume:
            spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target="/data")
        if database:
            self.create(service_spec("db"))
            spec.depends_on.add(service="db")
        self.create(spec)
        self.failing, self.requests, self.trial = {BAD}, 4, None
        self.log_of_node, self.most_bad, self.open_requests = [], 0, 0
        self.after(20)

    @property
    def status(self):
        return self.service(self.name).update_status

    @property
    def images(self):
        return [task.spec.container.image for task in self.running(self.name)]

    @property
    def report(self):
        return progress(self.snapshot, f"s-{self.name}", self.now_ns)

    def after(self, seconds):
        for _ in range(seconds):
            self._watch()
            self.run(1)
            self._serve()
            self.most_bad = max(self.most_bad, self.images.count(BAD))
        return self.status.state

    def add_fellow(self, name):
        """Add a service to the stack, as a compose file without `restart` does."""
        spec = service_spec(name)
        spec.annotations.labels[STACK_LABEL] = "shop"
        spec.task.restart.condition = RestartPolicy.CONDITION_ON_FAILURE
        self.create(spec)
        service = copy_of(self.service(name))
        service.restart_origin = RESTART_ORIGIN_DEFAULT
        self.put(service)

    def _serve(self):
        (route_id,) = route_table(self.snapshot).routes
        for task in self.running(self.name):
            status = 500 if task.spec.container.image in self.failing else 200
            for number in range(self.requests):
                at_us = self.now_ns // 1000 - 1000 * (self.requests - number)
                self.log_of_node.append({"route_id": route_id, "task_id": task.id, "at_us": at_us, "status": status})

    def _watch(self):
        view, service = self.snapshot, self.service(self.name)
        if not (is_on_trial(service) and judged_routes(view, service.id)):
            return
        if self.trial is None or self.trial.attempt != attempt_of(service):
            self.trial = Trial(view, service, self.now_ns)
        after_us = dict(self.trial.question(view, service, "n1").after_us)
        answers = [line for line in self.log_of_node if line["at_us"] > after_us.get(line["task_id"], 2**63)]
        reply = ReadAnswersResponse(answers=answers, now_us=self.now_ns // 1000)
        (route_id,) = route_table(view).routes
        for task in self.running(self.name):
            reply.open_requests.add(route_id=route_id, task_id=task.id, count=self.open_requests)
        self.trial.note(view, service, "n1", reply, self.now_ns)
        if (decided := self.trial.decided(view, service, self.now_ns)) != service:
            self.put(decided)


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_release_that_answers_500_stops_at_its_first_slot_and_falls_back(replicas):
    site = Site(replicas)
    site.update("web", image=BAD)
    assert site.after(8) == UpdateStatus.STATE_UPDATING
    assert "answers requests with 5xx" in site.report.waiting_for
    assert site.after(20) == UpdateStatus.STATE_PAUSED
    assert (site.images, site.most_bad) == ([GOOD] * replicas, 1)
    assert site.report.verdict == site.report.VERDICT_UPDATE_PAUSED
    assert "answered 12 of 12 requests for https://shop.example.com" in site.report.reason
    assert "the earlier one 0 of " in site.report.reason

    site.put(resumed(site.service("web"), "ann", site.now))
    assert (site.after(30), site.images) == (UpdateStatus.STATE_PAUSED, [GOOD] * replicas)
    site.failing.clear()
    site.put(resumed(site.service("web"), "ann", site.now))
    assert (site.after(30), site.images) == (UpdateStatus.STATE_COMPLETED, [BAD] * replicas)


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_good_release_takes_no_longer_and_no_more_commits_under_traffic(replicas):
    costs = []
    for requests in (0, 4):
        site = Site(replicas)
        site.requests = requests
        site.update("web", image="app:2")
        assert site.after(30) == UpdateStatus.STATE_COMPLETED
        costs.append((site.status.completed_at.seconds - site.status.started_at.seconds, site.commits))
    assert costs[0] == costs[1]
    assert costs[0][0] <= 5 * min(replicas, 2)


@pytest.mark.parametrize(
    ("settings", "state", "image"),
    [
        ({"failure_action": UpdateConfig.FAILURE_ACTION_ROLLBACK}, UpdateStatus.STATE_ROLLBACK_COMPLETED, GOOD),
        ({"only_pauses": True}, UpdateStatus.STATE_PAUSED, BAD),
        ({"failure_action": UpdateConfig.FAILURE_ACTION_CONTINUE}, UpdateStatus.STATE_COMPLETED, BAD),
        ({"max_failure_ratio": 1}, UpdateStatus.STATE_COMPLETED, BAD),
        ({"monitor": {}}, UpdateStatus.STATE_COMPLETED, BAD),
    ],
)
def test_the_settings_of_the_update_hold(settings, state, image):
    site = Site(**settings)
    site.update("web", image=BAD)
    assert (site.after(40), site.images) == (state, [image])


def test_old_code_does_not_return_to_data_on_which_the_release_runs():
    site = Site(volume="media")
    site.update("web", image=BAD)
    for _ in range(2):
        assert (site.after(30), site.images) == (UpdateStatus.STATE_PAUSED, [BAD])
        assert "has run on the volume media" in site.status.message
        assert any(
            "not started again on those data" in note for note in failure_notes(site.snapshot, site.service("web"))
        )
        assert way_forward(site.service("web"), site.report) is None
        site.put(resumed(site.service("web"), "ann", site.now))


def test_a_slot_falls_back_to_data_on_which_the_old_release_still_runs():
    site = Site(2, volume="media")
    site.update("web", image=BAD)
    assert (site.after(30), site.images) == (UpdateStatus.STATE_PAUSED, [GOOD, GOOD])
    assert "damage" not in site.status.message


def test_a_rollback_to_a_release_that_answers_500_is_not_stopped():
    site = Site()
    site.update("web", image="app:2")
    site.after(20)
    site.failing.add(GOOD)
    site.put(rolled_back(site.service("web"), 0, site.now))
    assert (site.after(40), site.images) == (UpdateStatus.STATE_ROLLBACK_COMPLETED, [GOOD])


def test_a_restart_is_not_stopped():
    site = Site()
    site.put(restarted(site.service("web"), "ann", site.now))
    site.failing.add(GOOD)
    assert site.after(40) == UpdateStatus.STATE_COMPLETED


def test_a_database_that_goes_down_with_the_only_old_task_decides_nothing():
    site = Site(database=True)
    site.update("web", image=BAD)
    site.after(1)
    site.update("db", replicas=0)
    assert (site.after(70), site.images) == (UpdateStatus.STATE_COMPLETED, [BAD])


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize(("is_cured", "image"), [(True, BAD), (False, GOOD)])
def test_errors_count_only_after_a_migration_that_nothing_awaits(replicas, is_cured, image):
    site, spec = Site(replicas, name="shop_web"), service_spec("shop_migrate")
    spec.annotations.labels[STACK_LABEL] = "shop"
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    site.create(spec)
    site.update("shop_web", image=BAD)
    assert (site.after(30), site.most_bad) == (UpdateStatus.STATE_UPDATING, 1)
    site.end_task(site.running("shop_migrate")[0], TASK_STATE_COMPLETE)
    if is_cured:
        site.failing.clear()
    site.after(30)
    assert site.images == [image] * replicas


@pytest.mark.parametrize(("is_cured", "image"), [(True, BAD), (False, GOOD)])
def test_errors_count_only_after_the_update_of_a_service_that_this_one_needs(is_cured, image):
    site = Site(2, database=True)
    site.update("db", replicas=2, update=UpdateConfig(parallelism=1, delay={"seconds": 25}))
    site.after(40)
    site.update("web", image=BAD)
    site.after(1)
    site.update("db", image="db:2")
    assert site.after(25) == UpdateStatus.STATE_UPDATING
    if is_cured:
        site.failing.clear()
    site.after(30)
    assert site.images == [image] * 2


def test_a_young_worker_that_the_deploy_replaces_is_no_migration():
    site = Site(name="shop_web")
    site.add_fellow("shop_worker")
    site.after(20)
    site.update("shop_worker", image=BAD)
    site.update("shop_web", image=BAD)
    assert (site.after(70), site.images) == (UpdateStatus.STATE_PAUSED, [GOOD])


def test_a_route_advises_no_rollback_for_its_errors_during_a_migration():
    site, plain = Site(name="shop_web"), RouteFault(state="failing", reason="It fails.")
    site.add_fellow("shop_migrate")
    site.update("shop_web", image=BAD)
    assert site.after(70) == UpdateStatus.STATE_COMPLETED
    assert with_recent_deploy(site.snapshot, "s-shop_web", plain, None, site.now_ns) == plain
    (route_id,) = route_table(site.snapshot).routes
    probes = Probes()
    rate = probes.error_rates[route_id] = ErrorRate()

    def fails_after_a_report():
        site.run(10)
        rate.add(40, 40, site.now.seconds)
        rate.judge(0, site.now.seconds)
        forget_past_outages(probes, site.snapshot, site.now_ns, site.now.seconds)
        return rate.is_high

    assert fails_after_a_report()
    site.end_task(site.running("shop_migrate")[0], TASK_STATE_COMPLETE)
    assert not fails_after_a_report()  # it tells of the time before
    site.run(10)
    assert fails_after_a_report()
    assert "rollback" in with_recent_deploy(site.snapshot, "s-shop_web", plain, None, site.now_ns).remedy.cli


@pytest.mark.parametrize("cured", ["web", "db"])
def test_a_deploy_is_not_blamed_for_the_errors_of_the_tasks_that_it_replaces(cured):
    site, plain = Site(3, database=True), RouteFault(state="failing", reason="It fails.")
    db = copy_of(site.service("db"))
    db.spec.annotations.labels[STACK_LABEL] = "shop"
    site.put(db)
    site.update(cured, replicas=3, update=UpdateConfig(parallelism=1, delay={"seconds": 20}))
    site.run(30)
    (route_id,) = route_table(site.snapshot).routes
    probes = Probes()
    rate = probes.error_rates[route_id] = ErrorRate()
    site.update(cured, image="app:2")
    while site.service(cured).update_status.state != UpdateStatus.STATE_COMPLETED:
        assert with_recent_deploy(site.snapshot, "s-web", plain, plain, site.now_ns) == plain
        rate.add(10, 6, site.now.seconds)
        site.run(1)
    rate.judge(0, site.now.seconds)
    assert rate.is_high
    forget_past_outages(probes, site.snapshot, site.now_ns, site.now.seconds)
    assert not rate.is_high
    assert f"rollback {cured}" in with_recent_deploy(site.snapshot, "s-web", plain, None, site.now_ns).remedy.cli


@pytest.mark.parametrize(("open_requests", "image"), [(1000, BAD), (3, GOOD)])
def test_requests_that_are_still_open_count_as_good_answers(open_requests, image):
    site = Site()
    site.open_requests = open_requests
    site.update("web", image=BAD)
    site.after(70)
    assert site.images == [image]


@pytest.mark.parametrize(("replicas", "state"), [(1, UpdateStatus.STATE_COMPLETED), (3, UpdateStatus.STATE_PAUSED)])
def test_a_new_leader_compares_only_with_old_tasks_that_still_serve(replicas, state):
    site = Site(replicas)
    site.update("web", image=BAD)
    site.after(8)
    site.trial = None
    assert site.after(70) == state


def test_a_paused_route_decides_nothing():
    site = Site()
    (route,) = route_table(site.snapshot).routes.values()
    site.put(RoutePause(id="pause", spec={"annotations": {"name": owner_of(route)}, "rules": [{}]}))
    site.update("web", image=BAD)
    assert site.after(8) == UpdateStatus.STATE_COMPLETED


def test_the_rule_begins_when_the_upgrade_is_finalized():
    site = Site()
    cluster = copy_of(cluster_of(site.snapshot))
    cluster.version = "0.7"
    site.put(cluster)
    site.update("web", image=BAD)
    assert site.after(30) == UpdateStatus.STATE_COMPLETED


def test_a_failing_route_names_a_recent_update_for_as_long_as_it_fails():
    site, plain = Site(), RouteFault(state="failing", reason="It fails.")

    def fault(stored=None):
        return with_recent_deploy(site.snapshot, "s-web", plain, stored, site.now_ns)

    assert fault() == plain
    site.update("web", image="app:2")
    site.after(20)
    named = fault()
    assert f"update of web to version {site.service('web').spec_version.index}" in named.reason
    assert "'swarm-cli service rollback web'" in named.remedy.cli
    site.run(1000)
    assert (fault(named), fault(plain)) == (named, plain)
    site.put(rolled_back(site.service("web"), 0, site.now))
    site.after(20)
    assert fault(named) == plain
