"""A renamed service has to listen where it did under its old name."""

import asyncio
from contextlib import closing

import pytest
from swarm_api.control_pb2 import WaitServicesRequest

from tests.unit.orchestrate.reached_stack import ReachedStack

VOLUME = {"volumes": ["data:/data"]}


@pytest.fixture
def stack(tmp_path):
    with closing(asyncio.new_event_loop()) as loop:
        yield ReachedStack(tmp_path, loop, new_leaders=False)


def replace(stack, before, after):
    """Deploy a `web` that listens, and then a `site` that does not."""
    stack.up(before, volumes={"data": {}})
    stack.listen(before["web"]["image"], 80)
    stack.worker.stuck.add(after["site"]["image"])
    stack.up(after, volumes={"data": {}})
    stack.listen(after["site"]["image"])
    stack.settle()


@pytest.mark.parametrize(
    "keys",
    [
        {"x-routes": ["a.test"], **VOLUME},
        {"ports": ["8000:80"], **VOLUME},
        {"ports": [{"target": 80, "published": 8000, "mode": "host"}]},
    ],
)
def test_it_is_measured_against_a_service_that_had_to_go_at_once(stack, keys):
    replace(stack, {"web": {"image": "old:80", **keys}}, {"site": {"image": "new:80", **keys}})
    stack.run(180)
    found = stack.request(WaitServicesRequest(services=["s_site"], max_wait={})).progress["s_site"]
    assert found.verdict == found.VERDICT_FAILED
    assert "x-listen-timeout" in found.notes[0]
    stack.listen("new:80", 80)
    stack.settle()
    assert stack.has_converged("s_site")


@pytest.mark.parametrize(
    ("old", "new", "waits"), [("app:1", "app:2", True), ("s-web:1", "s-site:1", True), ("app:1", "other:1", False)]
)
def test_a_backend_is_known_by_its_image_and_its_dependents(stack, old, new, waits):
    def services(name, image):
        return {name: {"image": image}, "front": {"image": "front:80", "depends_on": [name]}}

    replace(stack, services("web", old), services("site", new))
    assert stack.has_converged("s_site") != waits
    assert ("s_web" in stack.names()) == waits


def test_a_worker_that_only_gets_the_data_needs_no_port(stack):
    web = {"image": "app:1", "x-routes": ["a.test"], **VOLUME}
    replace(stack, {"web": web}, {"site": {"image": "app:2", **VOLUME}})
    assert stack.has_converged("s_site")


def test_a_backend_is_known_also_if_its_front_is_renamed_with_it(stack):
    def services(name, image, front):
        return {name: {"image": image}, front: {"image": "front:80", "depends_on": [name], "x-routes": ["a.test"]}}

    replace(stack, services("web", "app:1", "front"), services("site", "app:2", "proxy"))
    assert not stack.has_converged("s_site")
    assert {"s_web", "s_front"} <= stack.names()


def test_a_backend_is_known_also_if_its_front_gains_a_dependency(stack):
    before = {"web": {"image": "app:1"}, "front": {"image": "front:80", "depends_on": ["web"]}}
    front = {"image": "front:80", "depends_on": ["site", "cache"]}
    replace(stack, before, {"site": {"image": "app:2"}, "front": front, "cache": {"image": "cache:80"}})
    assert not stack.has_converged("s_site")
