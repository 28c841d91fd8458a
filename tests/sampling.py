"""Divides the cases of a long search between `scripts/test` and a longer run."""

from collections.abc import Sequence

import pytest


def sampled(values: Sequence[object], short: int, others: pytest.MarkDecorator = pytest.mark.rest) -> list[object]:
    """Return all values of a parameter. `short` of them stay in the short run, and the others get the mark.

    Those that stay are evenly spread, from the first on: `sampled(range(6), short=2)` keeps 0 and 3.
    """
    kept = {number * len(values) // short for number in range(short)}
    return [pytest.param(value, marks=() if index in kept else others) for index, value in enumerate(values)]
