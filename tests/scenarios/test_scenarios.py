"""Replays every scenario in `stories`, with one leader, and with a new leader before each plan."""

import os
from pathlib import Path

import pytest

from tests.sampling import sampled
from tests.scenarios.script import replay

SCENARIOS = sorted((Path(__file__).parent / "stories").glob("*.txt"))
REWRITE = bool(os.environ.get("REWRITE_SCENARIOS"))


@pytest.mark.long
@pytest.mark.parametrize(
    "new_leaders",
    [pytest.param(False, id="one leader"), pytest.param(True, id="a new leader at every plan", marks=pytest.mark.soak)],
)
@pytest.mark.parametrize("path", sampled(SCENARIOS, short=12), ids=[path.stem for path in SCENARIOS])
def test_scenario(path: Path, new_leaders: bool) -> None:
    got = replay(path.read_text(), new_leaders=new_leaders)
    if REWRITE and not new_leaders:
        path.write_text(got)
    assert got.splitlines() == path.read_text().splitlines()


def test_there_are_scenarios() -> None:
    assert SCENARIOS
