"""The seeds of `scripts/soak week` reach all its steps."""

import inspect

import pytest

from tests.e2e.week import annex, commands, faults, plain_releases, pushes
from tests.e2e.week.plan import steps_of


@pytest.mark.parametrize("first", [0, 1, 7, 123456])
def test_ten_consecutive_seeds_play_every_step(first: int) -> None:
    written = {
        step
        for module in (annex, commands, faults, plain_releases, pushes)
        for name, step in inspect.getmembers(module, inspect.isfunction)
        if step.__module__ == module.__name__ and not name.startswith("_")
    }
    assert {step for seed in range(first, first + 10) for step in steps_of(seed)} == written
