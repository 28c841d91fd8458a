"""A renamed service with data serves until its heir is prepared."""

import pytest
from swarm_api.control_pb2 import DeployStackRequest, RollbackStackRequest
from swarm_api.types_pb2 import TASK_STATE_REJECTED, TASK_STATE_RUNNING
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import RefusedError

pytestmark = pytest.mark.rest

DATA = {"data": {}}
MIGRATED = {"migrate": {"condition": "service_completed_successfully"}}


OTHER_KINDS = {
    "folder": {"volumes": [{"type": "bind", "source": "/srv/data", "target": "/data"}]},
    "global": {"deploy": {"mode": "global"}},
    "anonymous volume": {"volumes": ["data:/data", "/cache"]},
}


def app(image, **keys):
    return {"image": image, "volumes": ["data:/data"], "x-routes": ["a.test"], **keys}


def assert_takes_over_alone(stack):
    for _ in range(30):
        while stack.plan() or stack.step_workers():
            may_start = any(task.desired_state == TASK_STATE_RUNNING for task in stack.tasks_with("new:80"))
            assert not (may_start and stack.tasks_with("old:80"))
        stack.now_ns += SECOND_NS
    assert stack.at_host("a.test") == {"new"}


@pytest.fixture(params=["tag", "migration"])
def failed(request, stack):
    stack.worker.broken_images["typo:80"] = TASK_STATE_REJECTED
    stack.up({"web": app("old:80")}, volumes=DATA)
    unmigrated = {"site": app("new:80", depends_on=MIGRATED), "migrate": {"image": "crashes:80", "restart": "no"}}
    stack.up({"site": app("typo:80")} if request.param == "tag" else unmigrated, volumes=DATA)
    return stack


@pytest.mark.parametrize("name", ["site", "third"])
def test_it_serves_until_a_correction_and_never_next_to_it(failed, name):
    assert failed.at_host("a.test") == {"old"}
    failed.deploy({name: app("new:80")}, volumes=DATA)
    assert_takes_over_alone(failed)
    assert failed.names() == {f"s_{name}"}


@pytest.mark.parametrize("kind", OTHER_KINDS)
def test_so_does_one_with_other_kinds_of_data(stack, kind):
    stack.allow_everything()
    stack.worker.broken_images["typo:80"] = TASK_STATE_REJECTED
    stack.up({"web": app("old:80", **OTHER_KINDS[kind])}, volumes=DATA)
    if kind == "anonymous volume":
        stack.write_anonymous_volume("old:80", "/cache")
    consent = {"allow_mount_changes": kind == "anonymous volume"}  # the new service gets another one
    stack.up({"site": app("typo:80", **OTHER_KINDS[kind])}, volumes=DATA, **consent)
    assert stack.at_host("a.test") == {"old"}
    stack.deploy({"site": app("new:80", **OTHER_KINDS[kind])}, volumes=DATA, **consent)
    assert_takes_over_alone(stack)


def test_an_heir_is_prepared_where_its_folder_is(stack):
    folder = {"type": "bind", "source": "/srv/data", "target": "/data", "x-backup": {"schedule": "@daily"}}
    stack.allow_everything()
    stack.up({"web": app("old:80", volumes=[folder])})
    stack.add_node("n2")
    stack.up({"site": app("new:80", volumes=[folder])})
    assert [task.node_id for task in stack.tasks_with("new:80")] == ["n1"]


def test_the_reply_says_which_removed_service_still_runs(stack):
    def deferred(services):
        return {change.name for change in stack.deploy(services, volumes=DATA).changes if change.deferred}

    stack.up({"web": app("old:80"), "other": {"image": "other:80"}, "third": {"image": "third:80"}}, volumes=DATA)
    assert deferred({"web": app("old:80"), "other": {"image": "other:80"}}) == set()
    assert deferred({"site": app("new:80"), "other": {"image": "other:80"}}) == {"s_web"}


def test_a_rollback_keeps_its_task(failed):
    (task,) = failed.tasks_with("old:80")
    failed.request(RollbackStackRequest(id="s"))
    failed.settle()
    assert failed.tasks_with("old:80") == [task]
    assert failed.names() == {"s_web"}


def test_each_slot_gets_its_own_copy(stack):
    stack.add_node("n2")
    stack.add_node("n3")
    stack.up({"web": app("old:80", scale=3)}, volumes=DATA)
    places = {task.slot: task.node_id for task in stack.tasks_with("old:80")}
    stack.up({"site": app("new:80", scale=3)}, volumes=DATA)
    assert {task.slot: task.node_id for task in stack.tasks_with("new:80")} == places
    assert stack.has_converged("s_site")


def test_an_heir_gets_the_room_that_it_needs(stack):
    deploy = {"resources": {"reservations": {"memory": "5g"}}}
    stack.up({"web": app("old:80", deploy=deploy)}, volumes=DATA)
    stack.up({"site": app("new:80", deploy=deploy)}, volumes=DATA)
    assert stack.at_host("a.test") == {"new"}


def test_it_does_not_come_back_next_to_its_heir(failed):
    request = DeployStackRequest(name="s", services=[failed.service("s_web").spec], allow_mount_changes=False)
    request.services[0].ClearField("routes")
    with pytest.raises(RefusedError, match="would both write"):
        failed.request(request)
