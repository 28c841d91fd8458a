"""The policies that `finalize` records, so that teams keep what they use (`core/access/teams.py`)."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.namespaces import is_in
from swarm_api.spec.privileges import privileges
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_BASELINE, PRIVILEGE_POLICY_RESTRICTED, NamespacePolicy

from swarm_manager.core.access.teams import team_namespaces
from swarm_manager.core.allocate.subnets import foreign_subnet
from swarm_manager.core.state.policies import has_policy
from swarm_manager.core.state.snapshot import View


def policies_to_record(view: View) -> list[NamespacePolicy]:
    """Return `baseline` for each namespace of a team that has no policy, and needs more than `restricted`."""
    teams = team_namespaces(view)
    needy = set()
    for name in _names_beyond_restricted(view):
        around = [namespace for namespace in teams if is_in(namespace, name)]
        if around and not has_policy(view.cluster, name):
            needy.add(max(around, key=len))
    return [
        NamespacePolicy(namespace=namespace, policy=PRIVILEGE_POLICY_BASELINE, is_recorded=True)
        for namespace in sorted(needy)
    ]


def _names_beyond_restricted(view: View) -> Iterator[str]:
    """Yield the names of the services and networks that have something which only `baseline` allows."""
    for service in view.services.values():
        task = service.spec.task
        needs_more = privileges(task, PRIVILEGE_POLICY_RESTRICTED) != privileges(task, PRIVILEGE_POLICY_BASELINE)
        if needs_more and not service.pending_delete:
            yield name_of(service)
    for network in view.networks.values():
        if not network.pending_delete and foreign_subnet(view, network.spec):
            yield name_of(network)
