"""Docker calls a container unhealthy from its pause until a check succeeds; only failed checks count."""

import pytest
from swarm_worker.core.events import Health
from swarm_worker.engine import parse


@pytest.mark.parametrize(
    ("retries", "failures", "health"),
    [(0, 0, Health.HEALTHY), (0, 2, Health.HEALTHY), (0, 3, Health.UNHEALTHY), (1, 1, Health.UNHEALTHY)],
)
def test_a_pause_is_not_a_failed_check(retries: int, failures: int, health: Health) -> None:
    assert _after_pause(retries, [0] + [1] * failures) is health


@pytest.mark.parametrize("exit_codes", [[], [1]])
def test_a_pause_is_not_a_passed_check(exit_codes: list[int]) -> None:
    assert _after_pause(3, exit_codes) is Health.STARTING


def _after_pause(retries: int, exit_codes: list[int]) -> Health:
    log = [{"ExitCode": code} for code in exit_codes]
    health = {"Status": "unhealthy", "FailingStreak": sum(exit_codes), "Log": log}
    state = {"Status": "paused", "Running": True, "Health": health}
    return parse.container({"Id": "c", "State": state, "Config": {"Healthcheck": {"Retries": retries}}}).health
