"""A target port on which the running tasks do not listen takes no site down."""

import pytest
from swarm_api.client.errors import TasksFailedError
from swarm_api.client.waiting import raise_failure


def site(port, image="web:80", **keys):
    return {"web": {"image": image, "x-routes": [f"a.test:{port}"], "ports": [f"8000:{port}"], **keys}}


@pytest.fixture
def mistyped(stack):
    stack.up(site(80))
    stack.listen("web:80", 80)
    stack.up(site(81))
    return stack


def assert_fails_and_answers(stack, answer="web"):
    assert stack.at_host("a.test") == stack.at_port(8000) == {answer}
    with pytest.raises(TasksFailedError, match=r"^Service s_web.*not listen on port 8[12].*port 80"):
        raise_failure(stack.service("s_web"), stack.progress_of("s_web"))


def test_it_fails_until_it_is_corrected(mistyped):
    assert_fails_and_answers(mistyped)
    (stored,) = mistyped.snapshot.stacks.values()
    assert stored.history[0].outcome == stored.history[0].OUTCOME_FAILED
    mistyped.up(site(82))
    assert_fails_and_answers(mistyped)
    mistyped.up(site(82, "next:80"))
    mistyped.listen("next:80", 80)
    mistyped.settle()
    assert_fails_and_answers(mistyped, "next")
    mistyped.up(site(80, "next:80"))
    assert mistyped.has_converged("s_web")


def test_a_route_that_named_no_port_keeps_that_of_the_image(stack):
    stack.up({"web": {"image": "web:80", "x-routes": ["a.test"]}})
    stack.listen("web:80", 80)
    stack.up({"web": {"image": "web:80", "x-routes": ["a.test:8080"]}})
    assert stack.at_host("a.test") == {"web"}
    assert not stack.has_converged("s_web")


@pytest.mark.parametrize("way", ["setting", "sidecar", "listening"])
def test_the_new_port_can_be_meant(mistyped, way):
    if way == "setting":
        mistyped.up(site(81, deploy={"update_config": {"x-listen-timeout": 0}}))
    elif way == "sidecar":
        mistyped.up(site(81) | {"proxy": {"image": "proxy:81", "network_mode": "service:web"}})
    else:
        mistyped.listen("web:80", 80, 81)
    assert mistyped.has_converged("s_web")
    assert mistyped.at_host("a.test") == mistyped.at_port(8000) == {"refused"}  # the fake answers only on 80


@pytest.mark.parametrize("ports", [[], [90], [81], [80, 81]])
def test_other_changes_go_through(stack, ports):
    stack.up(site(80))
    if ports:
        stack.listen("web:80", *ports)
    stack.up(site(81))
    assert stack.has_converged("s_web")
