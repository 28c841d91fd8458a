"""Services that a deploy moves to another network still reach each other if only some of them get there."""

import pytest
from swarm_api.control_pb2 import RollbackStackRequest
from swarm_api.kinds import name_of
from swarm_api.types_pb2 import TASK_STATE_REJECTED

pytestmark = pytest.mark.rest

NETWORKS = {"first": {}, "second": {}}
MIGRATED = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
#: What keeps a service from its new release.
FAILURES = {"crash": {"image": "crashes:80"}, "tag": {"image": "typo:80"}, "migration": {"image": "new:80", **MIGRATED}}
MODES = {
    "one": {},
    "three": {"scale": 3},
    "global": {"deploy": {"mode": "global"}},
    "data": {"volumes": ["data:/data"]},
}


def app(image, *networks, **keys):
    return {"image": image, "networks": list(networks), **keys}


def up(stack, **services):
    stack.worker.broken_images["typo:80"] = TASK_STATE_REJECTED
    if any("depends_on" in service for service in services.values()):
        services["migrate"] = {"image": "crashes:80", "restart": "no", "network_mode": "none"}
    stack.up(services, networks=NETWORKS, volumes={"data": {}})


def networks_of(stack, image):
    joined = {attachment.network_id for task in stack.tasks_with(image) for attachment in task.networks}
    return {name_of(stack.snapshot.networks[key]) for key in joined} - {"ingress"}


@pytest.mark.parametrize(
    ("failure", "mode"), [(kind, mode) for kind in FAILURES for mode in MODES if (kind, mode) != ("crash", "data")]
)
def test_a_service_that_is_left_behind_follows_with_its_old_release(stack, failure, mode):
    up(stack, web=app("old:80", "first", **MODES[mode]), db=app("db:80", "first"))
    up(stack, web=app("", "second", **MODES[mode]) | FAILURES[failure], db=app("db:80", "second"))
    assert stack.called_by("old:80", "db") == {"db"}
    assert stack.called_by("db:80", "web") == {"old"}
    assert not stack.has_converged("s_web")

    up(stack, web=app("new:80", "second", **MODES[mode]), db=app("db:80", "second"))
    assert stack.called_by("new:80", "db") == {"db"}
    assert networks_of(stack, "new:80") == {"s_second"}


def test_a_rollback_takes_the_further_network_away(stack):
    up(stack, web=app("old:80", "first"), db=app("db:80", "first"))
    up(stack, web=app("typo:80", "second"), db=app("db:80", "second"))
    stack.request(RollbackStackRequest(id="s"))
    stack.settle()
    assert stack.called_by("old:80", "db") == {"db"}
    assert networks_of(stack, "old:80") == {"s_first"}


def test_a_pruned_service_follows_in_place_of_its_heir(stack):
    route = {"x-routes": ["a.test"]}
    up(stack, web=app("old:80", "first", **route), db=app("db:80", "first"))
    up(stack, site=app("typo:80", "second", **route), db=app("db:80", "second"))
    assert stack.at_host("a.test") == {"old"}
    assert stack.called_by("old:80", "db") == {"db"}


def test_a_service_that_the_file_cuts_off_stays_so(stack):
    up(stack, web=app("old:80", "first"), db=app("db:80", "first"))
    (task,) = stack.tasks_with("old:80")
    up(stack, web=app("typo:80", "first"), db=app("db:80", "second"))
    assert [other.id for other in stack.tasks_with("old:80")] == [task.id]
    assert stack.called_by("old:80", "db") == {"nobody"}


def test_a_task_that_still_reaches_the_others_is_left_alone(stack):
    up(stack, web=app("old:80", "first"), db=app("db:80", "first"))
    (task,) = stack.tasks_with("old:80")
    up(stack, web=app("typo:80", "first", "second"), db=app("db:80", "first", "second"))
    assert [other.id for other in stack.tasks_with("old:80")] == [task.id]


def test_a_task_is_not_stopped_for_a_successor_without_a_node(stack):
    up(stack, web=app("old:80", "first"), db=app("db:80", "first"))
    networks = NETWORKS | {"second": {"ipam": {"config": [{"subnet": "10.77.0.0/28"}]}}}
    stack.worker.broken_images["typo:80"] = TASK_STATE_REJECTED
    stack.up({"web": app("typo:80", "second"), "db": app("db:80", "second", scale=16)}, networks=networks)
    assert stack.called_by("old:80", "web") == {"old"}


def test_a_client_in_both_networks_gets_the_address_that_stays(stack):
    up(stack, web=app("old:80", "first"), db=app("db:80", "first"))
    gate = app("hangs:80", "first")  # so that the deploy does not succeed, and the old name stays
    up(stack, web=app("new:80", "first", "second"), db=app("db:80", "second"), gate=gate)
    assert stack.at_name("s_first", "db")
    assert stack.called_by("new:80", "db") == {"db"}


def test_a_network_that_a_failed_deploy_adds_hides_no_task(stack):
    up(stack, web=app("old:80", "second"), client=app("client:80", "first", "second"))
    up(stack, web=app("typo:80", "first", "second"), client=app("client:80", "first", "second"))
    assert stack.called_by("client:80", "web") == {"old"}
