"""An update waits until the new tasks of its dependencies listen."""

import pytest
from swarm_api.control_pb2 import UpdateServiceRequest
from swarm_api.types_pb2 import TASK_STATE_REJECTED
from swarm_manager.control.service_updates import restarted
from swarm_manager.core.state.objects import copy_of


def release(stack, backend, **front):
    """Update a front together with a backend that does not listen."""
    api = {"image": "api:1", "ports": ["8000:80"]}
    stack.up({"api": api, "front": {"image": "old:80", "depends_on": ["api"]}})
    stack.listen("api:1", 80)
    stack.worker.stuck.add("api:2")
    stack.up({backend: api | {"image": "api:2"}, "front": {"image": "new:80", "depends_on": [backend], **front}})
    stack.listen("api:2")
    stack.settle()


@pytest.mark.parametrize("backend", ["api", "renamed"])
def test_a_front_keeps_its_release_until_its_backend_listens(stack, backend):
    release(stack, backend, restart="on-failure")
    (task,) = stack.tasks_with("old:80")
    stack.end_task(task)
    stack.settle()
    assert stack.tasks_with("old:80")
    assert f"s_{backend} to listen" in stack.progress_of("s_front").reason
    stack.listen("api:2", 80)
    stack.settle()
    assert stack.has_converged("s_front")


@pytest.mark.parametrize(
    "front", [{"image": "api:2"}, {"network_mode": "service:api"}, {"networks": {"default": {"aliases": ["peer"]}}}]
)
def test_a_service_that_its_dependency_may_need_does_not_wait(stack, front):
    release(stack, "api", **front)
    assert not stack.tasks_with("old:80")


@pytest.mark.parametrize(("keys", "port"), [({"x-routes": ["a.test"]}, 80), ({}, 3000)], ids=["route", "other port"])
def test_a_front_from_the_image_of_its_backend_waits_too(stack, keys, port):
    def services(image):
        return {"api": {"image": image, "ports": ["8000:80"]}, "front": {"image": image, "depends_on": ["api"], **keys}}

    stack.up(services("app:1"))
    stack.listen("app:1", 80, service="s_api")
    stack.listen("app:1", port, service="s_front")
    stack.worker.stuck.add("app:2")
    stack.up(services("app:2"))
    stack.listen("app:2", service="s_api")
    stack.settle()
    assert [task.service_annotations.name for task in stack.tasks_with("app:1")] == ["s_front"]


@pytest.mark.parametrize("keys", [{}, {"volumes": ["data:/data"]}], ids=["stateless", "volume"])
def test_a_renamed_front_takes_over_when_its_backend_listens(stack, keys):
    def services(front, image, backend, version):
        site = {"image": image, "depends_on": [backend], "x-routes": ["a.test"], **keys}
        return {front: site, backend: {"image": f"api:{version}", "ports": ["8000:80"]}}

    stack.up(services("web", "old:80", "api", 1), volumes={"data": {}})
    stack.listen("api:1", 80)
    stack.worker.stuck.add("api:2")
    stack.up(services("site", "new:80", "backend", 2), volumes={"data": {}})
    stack.listen("api:2")
    stack.settle()
    assert stack.at_host("a.test") == {"old"}
    stack.listen("api:2", 80)
    stack.settle()
    assert stack.at_host("a.test") == {"new"}


def test_a_renamed_front_does_not_take_over_once_its_backend_has_fallen_back(stack):
    def services(front, image, version):
        site = {"image": image, "depends_on": ["api"], "x-routes": ["a.test"]}
        return {front: site, "api": {"image": f"api:{version}", "ports": ["8000:80"]}}

    stack.up(services("web", "old:80", 1))
    stack.listen("api:1", 80)
    stack.worker.stuck.add("api:2")
    stack.up(services("site", "new:80", 2))
    stack.listen("api:2")
    stack.run(240)
    assert stack.tasks_with("api:1")
    assert stack.at_host("a.test") == {"old"}


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_front_falls_back_with_a_backend_that_crashes_after_it_has_listened(stack, replicas):
    def services(front, backend):
        return {"api": {"image": backend}, "front": {"image": front, "depends_on": ["api"], "scale": replicas}}

    stack.up(services("old:80", "api:1"))
    stack.deploy(services("new:80", "api:2"))
    stack.run(2)
    assert stack.tasks_with("new:80")
    stack.end_task(*stack.tasks_with("api:2"))
    stack.settle()
    assert len(stack.tasks_with("old:80")) == replicas
    assert "came with that of s_api" in stack.progress_of("s_front").reason
    stack.up(services("new:80", "api:3"))
    assert stack.has_converged("s_front")


def test_a_front_can_be_restarted_after_its_backend_has_fallen_back(stack):
    front = {"image": "old:80", "depends_on": ["api"]}
    stack.up({"api": {"image": "api:1"}, "front": front})
    stack.up({"api": {"image": "crashes:80"}, "front": front})
    (before,) = stack.tasks_with("old:80")
    stack.put(restarted(stack.service("s_front"), "", stack.now))
    stack.settle()
    (after,) = stack.tasks_with("old:80")
    assert after.id != before.id
    assert stack.has_converged("s_front")


@pytest.mark.parametrize(("deployed", "runs"), [("old:80", "newer:80"), ("new:80", "old:80")])
def test_so_can_it_be_updated_unless_its_last_release_came_with_the_failed_one(stack, deployed, runs):
    stack.worker.broken_images["typo:80"] = TASK_STATE_REJECTED
    stack.up({"api": {"image": "api:1"}, "front": {"image": "old:80", "depends_on": ["api"]}})
    stack.up({"api": {"image": "typo:80"}, "front": {"image": deployed, "depends_on": ["api"]}})
    spec = copy_of(stack.service("s_front").spec)
    spec.task.container.image = "newer:80"
    stack.request(UpdateServiceRequest(id="s_front", spec=spec))
    stack.settle()
    assert stack.tasks_with(runs)
    assert stack.has_converged("s_front") == (runs == "newer:80")


def test_a_worker_without_ports_waits_whatever_its_command_begins_with(stack):
    def services(image):
        api = {"image": image, "command": "npm start", "ports": ["8000:80"]}
        return {"api": api, "worker": {"image": image, "command": "npm run worker", "depends_on": ["api"]}}

    stack.up(services("app:1"))
    stack.listen("app:1", 80, service="s_api")
    stack.worker.stuck.add("app:2")
    stack.up(services("app:2"))
    stack.listen("app:2", service="s_api")
    stack.settle()
    assert [task.service_annotations.name for task in stack.tasks_with("app:1")] == ["s_worker"]
