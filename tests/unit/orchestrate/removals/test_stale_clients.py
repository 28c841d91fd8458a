"""Clients that may have kept an address are restarted when their name gets another."""

import pytest
from swarm_api.control_pb2 import RollbackStackRequest
from swarm_api.types_pb2 import TASK_STATE_REJECTED

NETWORKS = {"first": {}, "second": {}}
BOTH = list(NETWORKS)


def deploy(stack, api_networks, *, dry_run=False, **web):
    services = {
        "web": {"image": "web:80", "networks": BOTH, **web},
        "api": {"image": "api:80", "networks": api_networks},
    }
    return stack.deploy(services, dry_run=dry_run, networks=NETWORKS)


def fronts(stack):
    return {task.id for task in stack.tasks_with("web:80")}


@pytest.mark.parametrize(
    ("keys", "is_restarted"),
    [
        ({"depends_on": ["api"]}, True),
        ({"x-routes": ["a.test"]}, False),
        ({"ports": ["8000:80"]}, False),
        ({"ports": ["6379:6379"]}, False),
        ({}, False),
    ],
)
def test_a_client_is_restarted_before_the_deploy_ends(stack, keys, is_restarted):
    deploy(stack, BOTH, **keys)
    stack.settle()
    before = fronts(stack)
    plan = deploy(stack, ["second"], dry_run=True, **keys)
    assert any(change.tasks for change in plan.changes if change.name == "s_web") == is_restarted
    deploy(stack, ["second"], **keys)
    for _ in range(30):
        stack.run(1)
        if stack.has_converged("s_api") and stack.has_converged("s_web"):
            break
    after = fronts(stack)
    assert after.isdisjoint(before) == is_restarted
    assert stack.called_by("web:80", "api") == {"api"}
    stack.settle()
    assert fronts(stack) == after


def test_so_is_it_by_a_rollback(stack):
    for networks in (["first"], ["second"]):
        deploy(stack, networks, depends_on=["api"])
        stack.settle()
    before = fronts(stack)
    stack.request(RollbackStackRequest(id="s"))
    stack.settle()
    assert fronts(stack).isdisjoint(before)


def test_a_client_that_came_with_the_deploy_is_left_alone(stack):
    deploy(stack, BOTH, depends_on=["api"])
    stack.settle()
    deploy(stack, ["second"], depends_on=["api"], environment=["NEW=1"])
    stack.settle()
    assert len([task for task in stack.snapshot.tasks.values() if task.spec.container.image == "web:80"]) == 2


@pytest.mark.parametrize(("image", "answer"), [("new:80", "new"), ("typo:80", "old")])
def test_a_name_passes_to_an_alias_once_that_service_can_start(stack, image, answer):
    stack.worker.broken_images["typo:80"] = TASK_STATE_REJECTED
    stack.up({"web": {"image": "web:80", "depends_on": ["api"]}, "api": {"image": "old:80"}})
    before = fronts(stack)
    backend = {"image": image, "networks": {"default": {"aliases": ["api"]}}}
    stack.up({"web": {"image": "web:80", "depends_on": ["backend"]}, "backend": backend})
    assert stack.called_by("web:80", "api") == {answer}
    assert fronts(stack).isdisjoint(before) == (answer == "new")


def test_a_name_that_just_goes_restarts_nothing(stack):
    stack.up({"web": {"image": "web:80", "x-routes": ["a.test"]}, "api": {"image": "old:80"}})
    before = fronts(stack)
    stack.up({"web": {"image": "web:80", "x-routes": ["a.test"]}, "other": {"image": "other:80"}})
    assert fronts(stack) == before


@pytest.mark.parametrize("has_asked", [True, False])
def test_any_other_service_is_restarted_only_if_it_was_given_the_address(stack, has_asked):
    deploy(stack, BOTH, volumes=["/cache"])
    stack.settle()
    before = fronts(stack)
    (address,) = stack.at_name("s_first" if has_asked else "s_second", "api")
    stack.look_up("web:80", address)
    deploy(stack, ["second"], volumes=["/cache"])
    stack.settle()
    assert fronts(stack).isdisjoint(before) == has_asked
