"""What a user learns after a rename whose new service does not start."""

import pytest
from swarm_manager.errors import RefusedError


def app(image):
    return {"image": image, "x-routes": ["a.test"]}


def test_the_wait_ends_and_says_what_serves(stack):
    stack.up({"web": app("old:80")})
    stack.up({"site": app("crashes:80")})
    found = stack.progress_of("s_site")
    assert found.verdict == found.VERDICT_WAITING
    stack.run(60)
    found = stack.progress_of("s_site")
    assert found.verdict == found.VERDICT_FAILED
    assert "s_web still runs" in found.notes[0]


def test_a_route_of_the_same_stack_names_the_flag(stack):
    with pytest.raises(RefusedError, match="--remove-orphans"):
        stack.deploy({"web": app("old:80"), "site": app("new:80")})
