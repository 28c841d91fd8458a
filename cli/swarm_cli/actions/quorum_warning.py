"""The name that `swarm_api.spec.quorum_warning` has in release 0.2."""

from swarm_api.spec.quorum_warning import cost_of_demotion, count_voters, warning_of_promotion

__all__ = ["cost_of_demotion", "count_voters", "warning_of_promotion"]
