"""Decides when the node tries whether its kernel has what every network needs."""

from collections.abc import Callable

import structlog

from swarm_worker.net.errors import NetworkError

log = structlog.get_logger(__name__)


class KernelVerdict:
    """Repeats the trial until it passes, and again while networks fail."""

    def __init__(self, trial: Callable[[], str]) -> None:
        """`trial` returns what the kernel refuses, with the remedy; empty if nothing."""
        self._trial = trial
        self._error = ""
        self._has_passed = False

    def error(self, *, has_working_network: bool, has_failing_network: bool) -> str:
        """Return what the kernel refuses. A network that works counts for more than a trial. May block."""
        if has_working_network:
            self._error, self._has_passed = "", True
        elif has_failing_network or not self._has_passed:
            try:
                self._error = self._trial()
            except (NetworkError, OSError) as error:
                log.warning("the kernel could not be tried", problem=str(error))
            else:
                self._has_passed = not self._error
        return self._error
