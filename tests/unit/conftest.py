"""What holds for all unit tests."""

import pytest
from swarm_api.runtime._restarts import forget_failures


@pytest.fixture(autouse=True)
def _no_failures_of_earlier_tests():
    forget_failures()
