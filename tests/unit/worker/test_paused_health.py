"""Docker calls a container unhealthy from its pause until a check succeeds; only failed checks count."""

import pytest
from swarm_worker.core.events import Health
from swarm_worker.engine import parse


@pytest.mark.parametrize(
    ("retries", "failures", "health"),
    [(0, 0, Health.HEALTHY), (0, 2, Health.HEALTHY), (0, 3, Health.UNHEALTHY), (1, 1, Health.UNHEALTHY)],
)
def test_a_pause_is_not_a_failed_check(retries: int, failures: int, health: Health) -> None:
    state = {"Status": "paused", "Running": True, "Health": {"Status": "unhealthy", "FailingStreak": failures}}
    assert (
        parse.container({"Id": "c", "State": state, "Config": {"Healthcheck": {"Retries": retries}}}).health is health
    )
