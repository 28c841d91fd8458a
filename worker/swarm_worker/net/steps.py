"""Runs the steps that change a node's networking."""

from collections.abc import Callable
from typing import TypeVar

from swarm_api.runtime._restarts import note_failure

from swarm_worker.net.errors import NetworkError, Problem

T = TypeVar("T")


class Steps:
    """Runs steps one by one. A failure becomes a problem, and does not keep the next step from running."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []

    def run(self, step: Callable[..., object], *args: object, network_id: str = "") -> bool:
        """Run a step; whether it succeeded."""
        try:
            step(*args)
        except (NetworkError, OSError) as error:
            self.note(error, network_id)
            return False
        except Exception as error:  # noqa: BLE001 - one network must not stop the others
            note_failure("networks", error, network_id and f"network {network_id}")
            self.note(NetworkError(f"The node failed unexpectedly ({type(error).__name__})."), network_id)
            return False
        return True

    def get(self, step: Callable[[], T]) -> T | None:
        """Run a step; its result, or None if it failed."""
        try:
            return step()
        except (NetworkError, OSError) as error:
            self.note(error, "")
            return None

    def note(self, error: Exception, network_id: str) -> None:
        """Remember a failure."""
        problem = Problem(str(error), network_id)
        if problem not in self.problems:
            self.problems.append(problem)
