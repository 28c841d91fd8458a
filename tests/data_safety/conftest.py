"""The process in which sequences are played."""

import multiprocessing
from collections.abc import Iterator
from multiprocessing.pool import Pool

import pytest


@pytest.fixture(scope="module")
def process() -> Iterator[Pool]:
    """One with a fixed order of sets, which decides what part of its plan a dying leader commits."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONHASHSEED", "0")
        pool = multiprocessing.get_context("spawn").Pool(1)
    with pool:
        yield pool
