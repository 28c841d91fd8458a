"""Autoscaling as users meet it: their commands, the leader's decisions, and the tasks that result."""

import json

import pytest
from swarm_api.client.client import Client
from swarm_api.control_pb2 import PreviewServiceChangeRequest
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from swarm_manager.core.autoscale.rules import Memory
from swarm_manager.core.events.services import events_of_service
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports
from swarm_manager.http.docker.translate.fields import Fields
from swarm_manager.http.docker.translate.service_spec import SERVICE_SPEC, read_service_spec
from swarm_manager.http.docker.translate.tables import show

from tests.unit.cli.autoscaling.load import Load
from tests.unit.core.simulated import report
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.usefixtures("patient_client")

RANGE = {"min": 2, "max": 10, "cpu": 0.5}


@pytest.fixture
def up(swarm, tmp_path):
    def run(*flags, autoscale=RANGE, deploy=None, **keys):
        web = {"image": "app:1", "deploy": {"x-autoscale": autoscale, **(deploy or {})}, **keys}
        (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"web": web}, "volumes": {"data": {}}}))
        return swarm("stack", "deploy", "-d", *flags, "-c", str(tmp_path / "compose.yaml"), "shop")

    return run


@pytest.fixture
def load(cluster):
    cluster.add_node("n2")
    return Load(cluster)


@pytest.fixture
def grown(up, load):
    """The service has grown from 2 to 6 replicas."""
    assert up().code == 0
    load.cores = 3.0
    load.last(60)
    assert load.replicas == 6
    return load


def test_replicas_follow_the_load_and_use_up_no_revision(cluster, swarm, grown):
    assert len(cluster.running("shop_web")) == 6
    assert "6/6 (autoscale 2-10)" in swarm("service", "ls").out
    grown.cores = 0.1
    grown.last(270)
    assert grown.replicas == 6
    grown.last(45)
    assert len(cluster.running("shop_web")) == 2
    service = cluster.service("shop_web")
    assert not service.history
    assert not service.HasField("previous_spec")
    assert len(json.loads(swarm("stack", "history", "shop", "--format", "json").out)["revisions"]) == 1


def test_a_change_is_an_event_with_its_cause(cluster, up, load):
    up()
    before = cluster.service("shop_web")
    load.cores = 2.0
    load.last(60)
    [event] = events_of_service(cluster.snapshot, before, cluster.service("shop_web"))
    assert (event.action, event.by) == ("scale", "autoscaling")
    assert event.reason == "from 2 to 4: 1 cores for each replica, with a target of 0.5"


def test_a_paused_update_may_grow_with_the_release_that_works_but_not_shrink(cluster, up, grown):
    cluster.end_image("app:2", TASK_STATE_FAILED)
    up(image="app:2", deploy={"update_config": {"parallelism": 1}})
    grown.cores = 4.0
    grown.last(120)
    assert [task.spec.container.image for task in cluster.running("shop_web")] == ["app:1"] * 8
    grown.cores = 0.0
    grown.last(400)
    assert grown.replicas == 8


def test_an_update_that_waits_for_another_service_may_grow_too(cluster, swarm, load, tmp_path):
    cluster.hang_image("db:2")
    needs = {"db": {"condition": "service_healthy"}}
    for version in "12":
        web = {"image": f"app:{version}", "depends_on": needs, "deploy": {"x-autoscale": RANGE}}
        (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"web": web, "db": {"image": f"db:{version}"}}}))
        swarm("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yaml"), "shop")
        load.last(10)
    load.cores = 3.0
    load.last(60)
    assert [task.spec.container.image for task in cluster.running("shop_web")] == ["app:1"] * 6


def test_the_page_learns_what_a_scale_will_do(grown):
    with Client.connect() as client:
        for count, said in ((9, "does not last"), (11, "cannot have 11"), (0, "stays at 0")):
            request = PreviewServiceChangeRequest(id="shop_web", replicas=count)
            preview = client.connection.call(lambda stub: stub.PreviewServiceChange, request)
            assert said in preview.warnings[0]


def test_a_steady_load_commits_nothing(cluster, grown):
    index = cluster.snapshot.index
    grown.last(600)
    assert cluster.snapshot.index == index


def test_requests_of_all_nodes_count(up, load):
    up(autoscale={"max": 10, "requests": 10}, **{"x-routes": ["shop.test"]})
    load.requests = 20
    load.last(30)
    assert load.replicas == 4


def test_requests_without_an_answer_count(up, load):
    up(autoscale={"max": 10, "requests": 10}, **{"x-routes": ["shop.test"]})
    load.requests, load.arrivals = 5, {"n2": 40}
    load.last(30)
    assert load.replicas == 5


def report_ports(cluster, *ports):
    for task in cluster.running("shop_web"):
        news = report(task.id, TASK_STATE_RUNNING)
        news.status.container.sockets.decide = True
        news.status.container.sockets.ports.extend(ports)
        cluster.core.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.core.now))


@pytest.mark.parametrize(("ports", "counts_after_s"), [([80], 30), ([], 120)])
def test_the_cpu_of_a_server_counts_once_it_listens_or_has_had_its_time(cluster, up, load, ports, counts_after_s):
    up(**{"x-routes": ["shop.test"]})
    load.last(15)
    report_ports(cluster)
    load.cores = 2.0
    load.last(90)
    report_ports(cluster, *ports)
    load.last(15)
    assert load.replicas == 2
    load.last(counts_after_s)
    assert load.replicas == 4


def test_the_cpu_of_a_worker_without_ports_counts(cluster, up, load):
    up()
    load.last(15)
    report_ports(cluster)
    load.cores = 2.0
    load.last(30)
    assert load.replicas == 4


@pytest.mark.parametrize(("cpu", "warns"), [(70, True), (0.7, False)])
def test_a_cpu_target_beyond_every_node_gets_a_warning(up, load, cpu, warns):
    done = up(autoscale={"max": 5, "cpu": cpu})
    assert done.code == 0
    assert ("will never grow" in done.err) == warns


def test_a_silent_node_and_a_new_leader_shrink_nothing(grown):
    grown.cores, grown.silent = 0.0, {"n2"}
    grown.last(400)
    grown.silent = set()
    grown.last(270)
    grown.memory = Memory()
    grown.last(285)
    assert grown.replicas == 6
    grown.last(30)
    assert grown.replicas == 2


def test_tasks_that_are_not_ready_are_not_measured(cluster, up, load):
    up()
    for task in cluster.running("shop_web"):
        on_loop(lambda task=task: cluster.core.set_ready(task, is_ready=False))
    load.cores = 9.0
    load.last(60)
    assert load.replicas == 2


@pytest.mark.parametrize("deploy", [{}, {"replicas": 3}])
def test_deploys_and_rollbacks_keep_the_count(swarm, up, load, deploy):
    up(deploy=deploy)
    load.cores = 3.0
    load.last(60)
    plan = json.loads(up("--dry-run", "--format", "json", deploy=deploy).out)
    assert {change["action"] for change in plan["changes"]} == {"unchanged"}
    up(deploy=deploy, image="app:2")
    assert load.replicas == 6
    load.cores = 4.0
    load.last(90)
    for command in (("service", "rollback", "-d", "shop_web"), ("stack", "rollback", "-d", "--to", "2", "shop")):
        assert swarm(*command).code == 0
        assert load.replicas == 8


def test_an_automatic_rollback_keeps_the_count_and_an_update_is_left_alone(cluster, up, load):
    deploy = {"update_config": {"failure_action": "rollback"}}
    up(deploy=deploy)
    cluster.hang_image("app:2")
    up(deploy=deploy, image="app:2")
    load.cores = 3.0
    load.last(45)
    assert load.replicas == 2
    cluster.end_image("app:3", TASK_STATE_FAILED)
    up(deploy=deploy, image="app:3", autoscale=RANGE | {"min": 4})
    cluster.run(60)
    assert cluster.service("shop_web").spec.task.container.image == "app:1"
    assert load.replicas == 4


def test_a_new_range_takes_the_count_along(up, grown):
    up(autoscale=RANGE | {"max": 4})
    assert grown.replicas == 4


@pytest.mark.parametrize("command", [("stop", "-d", "shop_web"), ("scale", "-d", "shop_web=0")])
def test_what_was_stopped_stays_stopped(swarm, grown, command):
    assert swarm("service", *command).code == 0
    swarm("service", "update", "-d", "--env-add", "A=1", "shop_web")
    grown.last(60)
    assert grown.replicas == 0


@pytest.mark.parametrize("command", [("scale", "-d", "shop_web={}"), ("update", "-d", "--replicas={}", "shop_web")])
def test_a_scale_says_what_will_happen(swarm, grown, command):
    assert "does not last" in swarm("service", *(word.format(9) for word in command)).err
    grown.last(285)
    assert grown.replicas == 9
    refused = swarm("service", *(word.format(11) for word in command))
    assert "--autoscale-max 11 shop_web" in refused.err
    grown.last(45)
    assert grown.replicas == 8  # the load is that of 6, and 7 would be over 80 % busy


def test_dockers_clients_change_only_the_count_that_they_name(cluster, grown):
    present = cluster.service("shop_web").spec
    for mode, count in (({"Replicas": 9}, 9), ({}, 6)):
        expected = copy_of(present)
        expected.replicated.replicas = count
        body = show(SERVICE_SPEC, present) | {"Mode": {"Replicated": mode}}
        assert read_service_spec(Fields(body), present) == expected


def test_an_update_does_not_bring_an_old_count_back(swarm, grown):
    assert "leaves it with 6" in swarm("service", "update", "-d", "--replicas=2", "--env-add=A=1", "shop_web").err
    swarm("service", "update", "-d", "--no-autoscale", "shop_web")
    grown.cores = 9.0
    grown.last(60)
    assert grown.replicas == 6


@pytest.mark.parametrize(("placement", "cause"), [({}, "a quota"), ({"max_replicas_per_node": 2}, "can be placed")])
def test_it_grows_only_as_far_as_there_is_room(cluster, swarm, up, load, placement, cause):
    assert swarm("cluster", "update", "--namespace", "shop", "--max-replicas", "5").code == 0
    up(deploy={"placement": placement})
    load.cores = 9.0
    load.last(120)
    assert load.replicas == len(cluster.running("shop_web")) == (4 if placement else 5)
    assert cause in cluster.service("shop_web").autoscaled.cause


def test_it_shrinks_within_its_disruption_budget(cluster, up, load):
    up(deploy={"replicas": 6, "x-max-unavailable": 1})
    ill = cluster.running("shop_web")[0]
    on_loop(lambda: cluster.core.set_ready(ill, is_ready=False))
    load.last(360)
    assert load.replicas == 6
    on_loop(lambda: cluster.core.set_ready(ill, is_ready=True))
    load.last(15)
    assert load.replicas == 5


def test_staying_at_the_maximum_is_a_problem_until_its_advice_is_followed(swarm, up, grown):
    grown.cores = 9.0
    grown.last(300)
    assert grown.problems() == []
    up(image="app:2")
    grown.last(360)
    assert grown.problems() == ["autoscale_at_max"]
    swarm("service", "update", "-d", "--autoscale-max", "20", "shop_web")
    assert grown.problems() == []


def test_a_volume_for_each_replica_is_refused(up, grown):
    refused = up(volumes=[{"type": "volume", "source": "data", "target": "/data", "x-per-replica": True}])
    assert refused.code == 1
    assert "cannot be autoscaled, because it keeps data in the volume shop_data" in refused.err


@pytest.mark.usefixtures("load")
def test_a_database_is_judged_by_its_maximum(up):
    refused = up(image="postgres:17", volumes=["data:/data"], deploy={"replicas": 1})
    assert refused.code == 1
    assert "x-per-replica: true" in refused.err


@pytest.mark.parametrize("mount", ["data:/data", "/srv/uploads:/data", "./uploads:/data"])
def test_replicas_that_share_their_data_follow_the_load_on_one_node(cluster, up, load, tmp_path, mount):
    (tmp_path / "uploads").mkdir()
    (tmp_path / "uploads/logo.png").write_text("logo")
    assert up(volumes=[mount], deploy={"replicas": 4}).code == 0
    assert len({task.node_id for task in cluster.running("shop_web")}) == 1
    task = cluster.running("shop_web")[-1]
    task.status.container.written_binds.append("/data")
    cluster.put(task)
    load.last(400)
    assert (load.replicas, load.problems()) == (2, [])


def test_data_that_appear_later_end_it(cluster, up, load):
    keys = {"deploy": {"replicas": 4}}
    assert up(**keys).code == 0
    assert load.problems() == []
    task = cluster.running("shop_web")[-1]
    task.status.container.anonymous_volumes.add(name="a" * 64, target="/data", has_data=True)
    cluster.put(task)
    load.last(400)
    assert load.replicas == 4
    assert load.problems() == ["autoscale_off"]
    corrected = up(image="app:2", **keys)
    assert corrected.code == 0
    assert "is not autoscaled for now" in corrected.err


@pytest.mark.parametrize(
    ("autoscale", "said"),
    [
        (True, "is not a mapping"),
        ({"cpu": 1}, "x-autoscale.max"),
        ({"max": 3}, "needs a target"),
        ({"min": 0, "max": 3, "cpu": 1}, "use 1 or more"),
        ({"min": 4, "max": 3, "cpu": 1}, "from the minimum of 4"),
        ({"max": 10**12, "cpu": 1}, "at most"),
        ({"max": 3, "cpu": "50%"}, "not a number of CPUs"),
        ({"max": 3, "requests": "nan"}, "not a number of requests"),
        ({"max": 3, "requests": 5}, "has none"),
    ],
)
def test_a_senseless_file_is_refused(cluster, up, autoscale, said):
    assert said in up(autoscale=autoscale).err
    assert not cluster.snapshot.services


@pytest.mark.parametrize(
    ("flags", "said"),
    [(("--mode", "global"), "mode replicated"), (("--limit-cpu", "0.5"), "--autoscale-cpu is 0.5 cores")],
)
def test_senseless_flags_are_refused(cluster, swarm, flags, said):
    refused = swarm("service", "create", "--name", "web", "--autoscale-max=3", "--autoscale-cpu=0.5", *flags, "app")
    assert said in refused.err
    assert not cluster.snapshot.services
