"""The released names for judging convergence in the client. The manager judges now: see `waiting.py`."""

from swarm_api.client.compat.convergence import ConvergenceWaiter, Stability, is_current, judge
from swarm_api.client.waiting import Convergence

__all__ = ["Convergence", "ConvergenceWaiter", "Stability", "is_current", "judge"]
