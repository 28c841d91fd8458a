"""Which name someone meant."""

import pytest
from swarm_api.text.similar_names import closest, did_you_mean


@pytest.mark.parametrize(
    ("written", "known", "meant"),
    [
        ("wbe", ["db", "web"], "web"),
        ("web", ["shop_db", "shop_web"], "shop_web"),
        ("wbe", ["shop_db", "shop_web"], "shop_web"),
        ("shop_wbe", ["shop_db", "shop_web"], "shop_web"),
        ("--env", ["--env-rm", "--env-add"], "--env-add"),
        ("--remove-orphan", ["--remove-orphans", "--rm"], "--remove-orphans"),
        ("web", ["db", "cache"], ""),
    ],
)
def test_the_closest_name(written: str, known: list[str], meant: str) -> None:
    assert closest(written, known) == meant


def test_a_question_is_only_asked_with_an_answer() -> None:
    assert did_you_mean("wbe", ["web"]) == "; did you mean 'web'?"
    assert not did_you_mean("web", ["db"])
