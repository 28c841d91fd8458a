"""A route's state and alerts, as they follow from what the routing nodes find."""

from collections import Counter
from functools import partial

import pytest
from swarm_api.node_readings_pb2 import ProbeRoutesResponse
from swarm_api.objects_pb2 import ImagePort, RoutePause
from swarm_api.types_pb2 import Share
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.overview.route_faults import faults_to_store, measured_fault
from swarm_manager.core.overview.route_problems import route_problems
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.overview.targets_to_probe import targets_to_probe
from swarm_manager.core.routes.probes import STEP_S, Probes, Target
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.test_alerts import Watched
from tests.unit.core.test_routes import routed, running, sent

pytestmark = pytest.mark.rest

REACHED, REFUSED = ProbeRoutesResponse.OUTCOME_REACHED, ProbeRoutesResponse.OUTCOME_REFUSED
UNANSWERED, NO_TLS = ProbeRoutesResponse.OUTCOME_UNANSWERED, ProbeRoutesResponse.OUTCOME_NO_TLS


class Site(Watched):
    """A routed service on n1, whose nodes answer probes as the attributes say."""

    def __init__(self):
        super().__init__()
        self.spec = routed("web")
        self.spec.routes[0].schemes = self.spec.routes[0].SCHEMES_HTTP
        self.spec.task.placement.constraints.append("node.id == n1")
        self.create(self.spec)
        self.run()
        self.probes = Probes()
        self.outcomes = {"n1": REACHED, "n2": REACHED}
        self.listeners = []
        self.errors_in_ten = 0
        self.notices = []

    def all_find(self, outcome):
        self.outcomes = {"n1": outcome, "n2": outcome}

    def after(self, seconds):
        """Let time pass, and return the route's status."""
        for _ in range(seconds // 5):
            self.notices += self.told(5, step_s=5)
            self._probe()
        (status,) = route_statuses(self.snapshot, self.now_ns, measure=partial(measured_fault, self.probes))
        return status

    def _probe(self):
        view, now_s = self.snapshot, self.now.seconds
        (route,) = route_table(view).routes.values()
        targets = targets_to_probe(view)[route.id]
        self.probes.follow(targets, ["n1", "n2"], now_s)
        for node_id, visit in self.probes.next_visits(now_s).items():
            if node_id in self.outcomes:
                answer = ProbeRoutesResponse(
                    outcomes=[self.outcomes[node_id]] * len(visit.targets),
                    listeners={target.task_id: {"addresses": self.listeners} for target in visit.inspected},
                    requests={route.id: 10},
                    errors={route.id: self.errors_in_ten},
                )
                self.probes.note(node_id, visit, answer, now_s)
        alerting = copy_of(alerting_of(view))
        alerting.ClearField("route_faults")
        for route_id, fault in faults_to_store(self.probes, view, {route.id: targets}, self.now_ns).items():
            alerting.route_faults[route_id].CopyFrom(fault)
        self.put(alerting)


@pytest.fixture
def site():
    return Site()


def test_serving_needs_fresh_evidence(site):
    assert (site.after(0).judgement.state, site.after(0).awaits_probe) == ("checking", True)
    assert site.after(5).judgement.state == "serving"
    site.outcomes = {}
    assert site.after(60).judgement.state == "checking"
    assert not alerting_of(site.snapshot).route_faults


@pytest.mark.parametrize(
    ("outcome", "listeners", "reason", "remedy"),
    [
        (REFUSED, ["[::]:3000", "127.0.0.1:9229", "junk"], "listens on 3000.", "name port 3000"),
        (REFUSED, ["127.0.0.1:80"], "only on 127.0.0.1.", "listen on 0.0.0.0"),
        (ProbeRoutesResponse.OUTCOME_ONLY_TLS, ["[::]:80"], "only HTTPS", "protocol"),
        (NO_TLS, ["[::]:80"], "TLS handshake", "protocol"),
        (UNANSWERED, ["[::]:80"], "from n1, n2.", "doctor"),
    ],
)
def test_an_unreachable_route_says_why_and_makes_one_alert(site, outcome, listeners, reason, remedy):
    site.all_find(outcome)
    site.listeners = listeners
    for seconds, state in ((10, "starting"), (100, "unreachable")):
        status = site.after(seconds)
        assert status.judgement.state == state
        assert reason in status.judgement.reason
        assert remedy in status.remedy.cli
    site.probes = Probes()  # a new leader, whose nodes are slow to answer
    site.outcomes = {}
    site.after(80)
    assert site.notices == ["route_down web"]
    site.all_find(REACHED)
    assert site.after(90).judgement.state == "serving"
    assert site.notices == ["route_down web", "end of route_down web"]


def test_a_slow_starter_makes_no_alert_though_its_visitors_get_errors(site):
    site.all_find(REFUSED)
    site.errors_in_ten = 10
    assert site.after(240).judgement.state == "starting"
    site.all_find(REACHED)
    assert site.after(15).judgement.state == "serving"
    site.errors_in_ten = 0
    assert (site.after(60).judgement.state, site.notices) == ("serving", [])


@pytest.mark.parametrize("outcome", [UNANSWERED, REFUSED])
def test_one_node_that_cannot_reach_the_task_degrades_the_route(site, outcome):
    site.after(10)
    site.outcomes["n2"] = outcome
    site.after(20)
    for _ in range(15):
        judgement = site.after(5).judgement
        assert (judgement.state, judgement.reason) == ("degraded", "Port 80 of web.1 on n1 cannot be reached from n2.")
    assert site.notices == ["route_degraded web"]


def test_a_share_of_errors_around_a_half_makes_one_alert(site):
    for site.errors_in_ten, state in ((4, "serving"), (7, "failing"), (4, "failing"), (0, "serving")):
        assert site.after(200).judgement.state == state
    assert site.notices == ["route_failing web", "end of route_failing web"]


def test_a_route_without_a_task_makes_an_alert_until_its_service_is_stopped(site):
    site.lose("n1")
    assert "route_down web" in site.told(80)
    site.spec.replicated.replicas = 0
    site.set_spec("web", site.spec)
    assert site.told(500) == ["end of route_down web"]


def test_a_paused_route_makes_no_alert(site):
    site.put(RoutePause(id="pause", spec={"annotations": {"name": "web"}, "rules": [{}]}))
    site.errors_in_ten = 10
    assert site.after(200).judgement.state == "paused"
    assert not site.notices
    site.lose("n1")
    assert "route_down web" not in site.told(80)


def test_a_crash_loop_makes_one_alert_for_the_route(site):
    told = []
    for _ in range(40):
        for task in site.running("web"):
            site.end_task(task)
        told += site.told(10, step_s=5)
    assert [notice for notice in told if "route" in notice] == ["route_down web"]


def test_a_round_of_a_large_cluster_tries_every_target_and_node_a_few_times():
    targets = [Target(f"r{number}", "10.0.0.1:80", "", f"t{number}", "n0") for number in range(1000)]
    probes = Probes()
    probes.follow(targets, [f"n{number}" for number in range(500)], 0)
    tried, asked = Counter(), Counter()
    for step in range(100):
        for node_id, visit in probes.next_visits(step * STEP_S).items():
            tried.update(visit.targets)
            asked[node_id] += 1
            probes.note(node_id, visit, ProbeRoutesResponse(outcomes=[REACHED] * len(visit.targets)), step * STEP_S)
    assert (len(tried), len(asked)) == (1000, 500)
    assert max(tried.values()) < 20
    assert asked.total() < 550


def test_a_route_behind_a_wider_one_is_hidden():
    wide = routed("shop_web")
    wide.routes[0].priority = 10
    swarm = running(wide, routed("shop_api", path="/api"))
    judgement = route_statuses(swarm.snapshot, swarm.now_ns)[1].judgement
    assert (judgement.state, "of shop_web comes first" in judgement.reason) == ("hidden", True)
    assert [problem.kind for problem, _ in route_problems(swarm.snapshot, swarm.now_ns)] == ["route_hidden"]


def report(swarm, task, **port):
    changed = copy_of(swarm.snapshot.tasks[task.id])
    changed.status.container.image_port.CopyFrom(ImagePort(**port))
    swarm.put(changed)


def test_each_task_gets_the_port_of_its_own_image():
    spec = routed("web", replicas=2)
    spec.routes.add(hosts=["named.example.com"], port=80)
    swarm = running(spec)
    spec.task.container.image = "other:2"
    swarm.set_spec("web", spec, Share(percent=50))
    swarm.run(60)
    old, new = sorted(swarm.running("web"), key=lambda task: task.spec_version.index)
    report(swarm, old, exposed=3000, confirmed=3000)
    report(swarm, new, exposed=8080)
    assert sorted((dict(route.ports) for route in sent(swarm)), key=len) == [{}, {old.id: 3000, new.id: 8080}]


def test_a_new_task_of_a_site_on_80_stays_there_until_it_proves_otherwise():
    swarm = running(routed("web", replicas=2))
    first, second = swarm.running("web")
    report(swarm, first, exposed=9000, confirmed=80)
    report(swarm, second, exposed=9000)
    assert sent(swarm)[0].ports == {}
    report(swarm, second, exposed=9000, confirmed=9000)
    assert sent(swarm)[0].ports == {second.id: 9000}
