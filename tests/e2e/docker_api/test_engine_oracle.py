"""The short form of `scripts/soak oracle`."""

import pytest

from tests.engine_oracle.comparison import unmeant
from tests.engine_oracle.trial import compare_with_engine


@pytest.mark.soak  # the manual compares with Docker 28, which no stable release of Debian has
def test_answers_and_events_differ_from_an_engines_only_as_the_manual_says(swarm, tmp_path):
    found = compare_with_engine(swarm, range(3), tmp_path)
    assert not unmeant(found), "\n".join(unmeant(found))
    assert any(difference.where.startswith("event.") for difference in found), "no story was compared to its end"
