"""The small form of `bench simulation`."""

import multiprocessing
from collections.abc import Iterator
from multiprocessing.pool import Pool

import pytest

from tests.scale.story import Phase, simulate

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def process() -> Iterator[Pool]:
    """One in which sets always have the same order."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONHASHSEED", "0")
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            yield pool


def phases_of(nodes: int, seed: int) -> dict[str, Phase]:
    phases: list[Phase] = []
    simulate(nodes, services=3, replicas=nodes, seed=seed, on_phase=phases.append)
    return {phase.name: phase for phase in phases}


def test_only_silent_nodes_are_down_and_only_dead_ones_lose_tasks(process: Pool) -> None:
    phases = process.apply(phases_of, (80, 1))
    assert {name: phase.down for name, phase in phases.items() if phase.down} == {"one dead": 1, "mass silence": 16}
    assert not any(phase.wrongly_down or phase.wrongly_moved for phase in phases.values())
    assert phases["failover"].sessions == 80
    assert 0 < phases["mass silence"].moved_at_once == phases["mass silence"].moved  # four of 80 fit one wave


def test_a_seed_replays_a_run(process: Pool) -> None:
    assert process.apply(phases_of, (15, 2)) == process.apply(phases_of, (15, 2))
