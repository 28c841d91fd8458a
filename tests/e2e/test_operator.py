"""The short form of soak_operator.py."""

import pytest

from testbed.cluster import Testbed
from tests.nemesis.operating.plan import Procedure, plan
from tests.nemesis.operating.run import play

pytestmark = pytest.mark.soak

PROCEDURES = (Procedure.RESTART, Procedure.DEMOTE, Procedure.REPAIR, Procedure.STALLED_DISK)
SEED = 91  # the first manager returns, the leader's disk stalls, and the commands meet each kind of fault


@pytest.mark.timeout(600)
def test_a_cluster_that_began_with_one_manager_survives_its_operator(testbed: Testbed) -> None:
    play(testbed, plan(SEED, PROCEDURES))
