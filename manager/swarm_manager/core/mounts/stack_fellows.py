"""Brings a service to those of its stack with which it is about to share a folder that all nodes have.

Docker's client creates the services of a stack one by one, so they never meet in one deploy. It shows no warnings.
"""

from collections.abc import Collection
from typing import NamedTuple

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.host_paths import is_below
from swarm_api.states import is_wanted

from swarm_manager.core.data.mounts import bound_paths
from swarm_manager.core.mounts.path_facts import Nodes, PathFacts
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import stack_of
from swarm_manager.core.state.snapshot import View


class Meeting(NamedTuple):
    """One node or none, and the other services that have to be there, each with its path."""

    nodes: Nodes = frozenset()
    binds: tuple[tuple[str, str], ...] = ()


def meeting_place(view: View, service: Service, facts: PathFacts, placing: Collection[str]) -> Meeting:
    """Return where the service meets its fellows. `placing` has the ids of the services that are placed with it."""
    members = members_of(view, SERVICE, stack_of(service)) if stack_of(service) else ()
    staying = [one for one in members if one.id not in placing and not (one.pending_delete or one.retiring.pruned)]
    binds = [(one, path, writes) for one in staying for path, writes in bound_paths(one.spec.task).items()]
    related = [(one, path, writes) for one, path, writes in binds if _are_nested(path, facts.path)]
    fellows = [service, *(one for one, _, _ in related)]
    written = {path for _, path, writes in related if writes}
    if facts.filled and cluster_version(view.cluster) < Release(0, 8):
        is_common = any(path != facts.path and is_below(path, facts.path) for path in written)
    else:
        is_common = bool(written) or bound_paths(service.spec.task).get(facts.path, False)
    if not is_common or any(one.spec.replicated.replicas != 1 for one in fellows):
        return Meeting()
    # A reader can follow, for it has no files of its own.
    deciding = [one for one, _, writes in related if writes or not written]
    tasks = (task for one in deciding for task in view.tasks_of_service(one.id).values() if is_wanted(task))
    nodes = {task.node_id for task in tasks} & facts.found
    if (written and len(nodes) > 1) or any(is_of_0_4(view, one) for one in fellows[1:]):
        return Meeting()
    open_to_all = [key for key in sorted(nodes) if all(NodeRules(one).admit(view.nodes[key]) for one in fellows)]
    if not open_to_all:
        return Meeting()
    return Meeting(frozenset(open_to_all[:1]), tuple((name_of(one), path) for one, path, _ in related))


def _are_nested(path: str, other: str) -> bool:
    return is_below(path, other) or is_below(other, path)
