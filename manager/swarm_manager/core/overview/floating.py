"""The problems of floating addresses."""

from collections.abc import Iterator

from swarm_api.kinds import CLUSTER
from swarm_api.overview_pb2 import SEVERITY_ERROR, Problem

from swarm_manager.core.floating.holders import floating_addresses
from swarm_manager.core.floating.status import status_of
from swarm_manager.core.overview.problems import Finding, Scope, found
from swarm_manager.core.state.snapshot import View


def floating_problems(view: View) -> Iterator[Finding]:
    """Yield a problem for each address that no node can hold, or whose hook fails."""
    for address in floating_addresses(view):
        status = status_of(view, address)
        if status.judgement.severity == SEVERITY_ERROR:
            problem = Problem(
                kind="floating_address",
                severity=SEVERITY_ERROR,
                title=f"Floating address {address.spec.address} may not answer",
                reason=status.judgement.reason,
                remedy=status.remedy,
            )
            yield found(problem, Scope(CLUSTER.noun), address.spec.address)
