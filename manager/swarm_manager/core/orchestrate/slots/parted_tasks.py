"""Keeps services connected when a deploy moves them to another network, and gets only some of them there.

A task is in the networks of its own release.  So a task of an earlier release is *parted* from a service that has
moved on without it.  While its own update is stalled, its slot gets a task of the same release that also joins the
network in which the file has both.  That is a new container, because programs such as nginx look a name up only once.

A pruned service that still serves follows its heirs in the same way.
"""

from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.networks import is_macvlan
from swarm_api.states import is_wanted

from swarm_manager.core.orchestrate.specs.task_template import cluster_attachments
from swarm_manager.core.state.objects import has_started
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View


def may_be_parted(service: Service) -> bool:
    """Say whether the service has tasks that no update is about to take to its new networks."""
    return (service.rollout.stalled or service.retiring.pruned) and not service.HasField("canary")


def own_networks(task: Task) -> frozenset[str]:
    """Return the ids of the cluster's networks that the task's release names."""
    return frozenset(joined.target for joined in cluster_attachments(task.spec))


def networks_to_join(view: View, service: Service, own: frozenset[str]) -> list[str]:
    """Return the further networks that a task needs whose release has the networks `own`."""
    ahead = _networks_ahead(view, service)
    added = [key for key in sorted(ahead - own) if _can_join(view, key)]
    if not added or service.HasField("canary"):
        return []
    neighbour_ids = set().union(*map(view.services_in_network, own)) - {service.id}
    neighbours = (view.services[key] for key in neighbour_ids)
    parting = [other for other in neighbours if not own & ahead & _networks_ahead(view, other)]
    return [key for key in added if any(_runs_in(view, other, key) for other in parting)]


def services_left_behind(view: View, service_id: str) -> set[str]:
    """Return the services whose tasks may be parted from this one when it starts in another network."""
    service = view.services.get(service_id, Service())
    awaited = filter(None, map(view.services.get, service.retiring.awaited if service.retiring.networks else ()))
    return {other.id for other in (*awaited, *retiring_after(view, service_id)) if may_be_parted(other)}


def _networks_ahead(view: View, service: Service) -> set[str]:
    """Return the networks that the service, or else its heirs, will have when the deploy has succeeded."""
    services = [service]
    if service.retiring.pruned:
        heir_ids = (*service.retiring.heirs, *service.retiring.data_heirs)
        services = list(filter(None, map(view.services.get, heir_ids)))
    return {joined.target for member in services for joined in member.spec.task.networks}


def _can_join(view: View, network_id: str) -> bool:
    network = view.networks.get(network_id)
    return network is not None and not network.pending_delete and not is_macvlan(network.spec)


def _runs_in(view: View, service: Service, network_id: str) -> bool:
    members = view.tasks_in_network(network_id)
    tasks = view.tasks_of_service(service.id).values()
    return any(task.id in members and is_wanted(task) and has_started(task) for task in tasks)
