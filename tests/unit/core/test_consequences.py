"""What a lost node takes down, how problems are ranked and grouped, and where alerts and events lead."""

import pytest
from swarm_api.alert_state_pb2 import Alert
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.objects_pb2 import Cluster
from swarm_api.overview_pb2 import SEVERITY_ERROR, Problem
from swarm_api.releases import RELEASE
from swarm_api.specs_pb2 import Permission, RoleBinding
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REJECTED, Mount
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import EVERYTHING
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.alerts.links import Links, link_lines
from swarm_manager.core.alerts.listing import shown_alerts
from swarm_manager.core.overview.down_names import full_reason
from swarm_manager.core.overview.outages import explained
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.overview.problems import MAX_PROBLEMS, found, shown_problems, worst_first
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_alerts import Watched

_SERVICES_OF_SHOP = Grants(
    [RoleBinding(role="r", namespace="shop")], {"r": [Permission(verbs=["get"], kinds=["service"])]}
)


class Sites(Watched):
    """Two managers that serve the page, with `db` on the second."""

    def __init__(self):
        super().__init__()
        settings = {"web": {"enabled": True}, "allows_plain_overlays": True}
        self.put(Cluster(id="cluster", version=str(RELEASE), spec=settings))
        for number in (1, 2):
            node = copy_of(self.snapshot.nodes[f"n{number}"])
            node.manager_address = f"10.0.0.{number}:2377"
            self.put(node)

    def site(self, name, node="n1", needs="", env=(), networks=(), replicas=1):
        spec = service_spec(name, image=f"{name}:1", networks=networks, replicas=replicas)
        spec.routes.add(hosts=[f"{name}.test"], port=80)
        spec.task.container.env.extend(env)
        if node:
            spec.task.placement.constraints.append(f"node.id == {node}")
        if needs:
            spec.depends_on.add(service=needs)
        self.create(spec)
        self.run(20)

    def answer_errors(self, name):
        stored = copy_of(alerting_of(self.snapshot))
        (route,) = route_table(self.snapshot).of_service(self.service(name).id)
        stored.route_faults[route.id].state = "failing"
        self.put(stored)

    def crash(self, name, how=TASK_STATE_FAILED):
        self.workers["n1"].broken_images[f"{name}:1"] = how
        self.end_task(self.running(name)[0], how)

    def findings(self):
        return next_picture(Picture(), Moment(self.snapshot, now_ns=self.now_ns)).findings

    def alerts(self, allowed=EVERYTHING):
        shown = shown_alerts(alerting_of(self.snapshot).open, allowed, Links(self.snapshot, "n1"))
        return sorted(shown, key=lambda alert: alert.rank)


@pytest.fixture
def cluster():
    return Sites()


def test_the_first_alert_names_dependent_sites_without_visitors(cluster):
    cluster.site("shop_web", needs="db")
    cluster.site("blog_web", needs="shop_web")
    cluster.site("stopped", needs="db", replicas=0)
    cluster.site("static")
    cluster.lose("n2")
    assert cluster.told(40) == ["node_down n2"]
    assert cluster.alerts()[0].reason.startswith(
        "Requests to https://blog_web.test, https://shop_web.test may fail, as they depend on a service that is down. "
        "Down because of it: db."
    )
    (alert,) = cluster.alerts(_SERVICES_OF_SHOP)
    assert alert.reason == "Requests to https://shop_web.test may fail, as they depend on a service that is down."
    assert "blog" not in str(alert)
    cluster.answer_errors("shop_web")
    cluster.told(40)
    assert list(cluster.alerts()[0].dependent_sites) == ["https://blog_web.test"]


def test_a_site_is_down_once_it_fails_and_only_if_it_needs_the_node(cluster):
    cluster.site("api", needs="db")
    cluster.site("shop", needs="api")
    cluster.site("moved", node="", replicas=8)
    cluster.lose("n2")
    assert cluster.told(40) == ["node_down n2"]
    assert cluster.alerts()[0].down_services == ["db"]
    cluster.answer_errors("shop")
    cluster.answer_errors("moved")
    assert cluster.told(200).count("node_down n2") == 1
    alerts = cluster.alerts()
    assert alerts[0].reason.startswith("Visitors of https://shop.test get errors. ")
    assert "Down because of it: db, shop. " in alerts[0].reason
    assert [(alert.subject, alert.cause_id) for alert in alerts] == [
        ("n2", ""),
        ("shop", "node_down/n2"),
        ("moved", ""),
    ]


@pytest.mark.parametrize(("down_after_s", "is_named"), [(3, False), (120, True)])
def test_what_failed_before_the_node_fell_silent_is_no_consequence(cluster, down_after_s, is_named):
    settings = copy_of(cluster.snapshot.cluster)
    settings.spec.node_down_after.seconds = down_after_s
    cluster.put(settings)
    cluster.site("shop", needs="db")
    cluster.answer_errors("shop")
    cluster.told(80)
    cluster.lose("n2")
    cluster.told(60)
    node, site = cluster.alerts()
    assert ("shop" in node.down_services, site.cause_id == node.id) == (is_named, is_named)


@pytest.mark.parametrize(("earlier_s", "down"), [(1, ["db", "migrate"]), (25, ["db"])])
def test_a_migration_that_failed_earlier_is_no_consequence_even_without_an_alert(cluster, earlier_s, down):
    spec = service_spec("migrate", image="migrate:1")
    spec.task.restart.condition = spec.task.restart.CONDITION_NONE
    spec.task.placement.constraints.append("node.id == n1")
    spec.depends_on.add(service="db")
    cluster.create(spec)
    cluster.run(20)
    cluster.crash("migrate")
    cluster.run(earlier_s)
    cluster.lose("n2")
    assert cluster.findings()[0].problem.down_services == down


def test_a_service_is_named_while_it_waits_for_its_data(cluster):
    spec = service_spec("files")
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="data", target="/data")
    cluster.create(spec)
    cluster.run(10)
    cluster.lose(*cluster.nodes_of("files"))
    notices = []
    for replicas in (1, 0, 1):
        cluster.update("files", replicas=replicas)
        notices += cluster.told(40)
        assert ("files" in cluster.alerts()[0].down_services) == bool(replicas)
    assert sum("node_down" in notice for notice in notices) == 1


@pytest.mark.parametrize(("how", "is_named"), [(TASK_STATE_FAILED, True), (TASK_STATE_REJECTED, False)])
def test_a_crash_is_a_consequence_but_a_missing_image_is_not(cluster, how, is_named):
    cluster.site("shop", needs="db")
    cluster.lose("n2")
    cluster.crash("shop", how)
    cluster.told(80)
    assert ("https://shop.test" in cluster.alerts()[0].down_sites) == is_named


@pytest.mark.parametrize(
    ("value", "is_named"),
    [("pg", True), ("pg:5432", True), ("sql://u:p@pg/shop", True), ("pg.example.com", False), ("sql://x/pg", False)],
)
def test_a_variable_shows_a_dependency(cluster, value, is_named):
    networks = (cluster.add_network("back"),)
    cluster.site("pg", node="n2", networks=networks)
    cluster.site("shop", env=[f"DATABASE={value}"], networks=networks)
    cluster.lose("n2")
    cluster.answer_errors("shop")
    assert ("shop" in cluster.findings()[0].problem.down_services) == is_named


def test_a_dead_node_and_its_consequences_come_before_a_failed_backup(cluster):
    cluster.lose("n2")
    cluster.run(30)
    findings = [found(Problem(kind="backup_failed", severity=SEVERITY_ERROR)), *cluster.findings()]
    order = [(problem.kind, problem.cause_id) for problem, _ in explained(cluster.snapshot, findings)]
    assert order == [("node_down", ""), ("no_node", "node_down/n2"), ("backup_failed", "")]


def test_who_cannot_see_the_node_sees_only_the_own_consequences(cluster):
    cluster.site("shop_web", node="n2")
    cluster.site("blog_web", node="n2")
    cluster.lose("n2")
    cluster.told(40)
    (problem,) = shown_problems(cluster.findings(), _SERVICES_OF_SHOP).problems
    assert (problem.kind, problem.cause_id) == ("no_node", "")
    (alert,) = cluster.alerts(_SERVICES_OF_SHOP)
    assert alert.title == "A node is down"
    assert alert.reason == "Visitors of https://shop_web.test get errors. Down because of it: shop_web."
    assert "blog" not in str(alert)


def test_many_consequences_hide_no_other_outage_and_make_no_long_text():
    names = [f"service{number}" for number in range(2 * MAX_PROBLEMS)]
    problems = [Problem(kind="node_down", node_id=node, down_services=names) for node in ("n1", "n2")]
    problems += [Problem(kind="no_node", service_id=name, cause_id="node_down/n1") for name in names]
    assert shown_problems(worst_first(map(found, problems)), EVERYTHING).problems[-1].node_id == "n2"
    assert len(full_reason(Alert(kind="node_down", down_services=names))) < 200


def test_the_alerts_of_a_crash_loop_lead_to_a_recent_log(cluster):
    cluster.site("shop")
    cluster.crash("shop")
    cluster.told(200)
    tasks, site = cluster.alerts()
    assert (tasks.kind, site.kind, site.cause_id) == ("task_failing", "route_down", tasks.id)
    for alert in (tasks, site):
        task = cluster.snapshot.tasks[alert.log_task_id]
        assert task.status.state == TASK_STATE_FAILED
        assert link_lines(alert) == [f"https://10.0.0.1:8377/tasks/{task.id}", f"Log: swarm-cli logs {task.id}"]


@pytest.mark.parametrize("paths", [("", "/admin"), ("/admin", "")])
def test_a_site_without_tasks_is_not_named_by_one_of_its_paths(cluster, paths):
    spec = service_spec("shop", image="shop:1")
    spec.task.placement.constraints.append("node.id == none")
    for path in paths:
        spec.routes.add(hosts=["shop.test"], port=80, path=path)
    cluster.create(spec)
    cluster.told(60)
    (title,) = (alert.title for alert in cluster.alerts() if alert.kind == "route_down")
    assert "admin" not in title


def test_the_event_of_a_paused_update_names_the_failed_task(cluster):
    cluster.workers["n2"].broken_images["bad:1"] = TASK_STATE_FAILED
    cluster.update("db", image="bad:1")
    cluster.run(5)
    events = (ClusterEvent.FromString(line) for _, line in cluster.snapshot.events.after(0))
    (paused,) = (event for event in events if event.action == "update-pause")
    assert cluster.snapshot.tasks[paused.log_task_id].spec.container.image == "bad:1"


@pytest.mark.parametrize(
    ("web", "links"),
    [
        ({"enabled": False}, ("", "")),
        ({"enabled": True}, ("https://10.0.0.1:8377/nodes/n2", "")),
        (
            {"enabled": True, "public_urls": ["https://a.test/"]},
            ("https://a.test/nodes/n2", "https://10.0.0.1:8377/nodes/n2"),
        ),
    ],
)
def test_the_link_of_a_lost_manager_leads_to_another(cluster, web, links):
    cluster.put(Cluster(id="cluster", version=str(RELEASE), meta=cluster.snapshot.cluster.meta, spec={"web": web}))
    stored = Alert(id="node_down/n2", kind="node_down", subject="n2", subject_kind="node")
    alert = Links(cluster.snapshot, "n1").in_alert(stored)
    assert (alert.link, alert.spare_link) == links


def test_the_wait_for_a_task_that_is_cut_off_is_no_problem_of_its_own(cluster):
    spec = service_spec("mail", replicas=len(cluster.snapshot.nodes))
    spec.task.on_disconnect = spec.task.ON_DISCONNECT_STOP
    service_id = cluster.create(spec)
    cluster.run(20)
    cluster.lose("n2")
    cluster.run(30)
    assert any("has been silent" in task.status.err for task in cluster.wanted("mail"))
    assert [problem.kind for problem, _ in cluster.findings() if problem.service_id == service_id] == []
    assert cluster.findings()[0].problem.kind == "node_down"
