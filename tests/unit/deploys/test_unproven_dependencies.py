"""An update waits until the new tasks of its dependencies listen."""

import pytest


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
    release(stack, backend)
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
