"""Restarts the clients of a name whose address has gone, while the name itself lives on.

That happens when a service leaves one of the networks that it shares with a client, or when its name passes to another
service.  Programs such as nginx look a name up only once, so all tasks count that a resolver has given the address.
A node reports that with a delay, so the services count as well that say `depends_on`.
"""

from collections.abc import Iterable, Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.namespaces import namespace_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import NetworkAttachmentConfig

from swarm_manager.core.orchestrate.slots.parted_tasks import own_networks
from swarm_manager.core.orchestrate.slots.restart import ask_for_restart
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import has_started, stack_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, timestamp

_Names = set[tuple[str, str]]  #: aliases, each after the id of its network


def restart_stale_clients(txn: PlanningTransaction, before: Service, after: Service) -> None:
    """Restart the services that may still use an address which this change takes from a name."""
    lost = _names(before.retiring.networks) - _names(after.retiring.networks)
    for client, since in _stale_clients(txn, before, lost, before.retiring.asked_at, txn.now):
        ask_for_restart(txn, client, since)


def clients_to_restart(view: View, service: Service) -> list[Service]:
    """Return the clients that a deploy of this service is going to restart. `view` is the state right after it."""
    lost = _names(service.retiring.networks)
    if service.pending_delete:
        lost |= _names(service.spec.task.networks)
    elif service.spec_version.index == view.index:
        lost = (lost | _names(service.previous_spec.task.networks)) - _names(service.spec.task.networks)
    now = timestamp(view.clock_ns + 1)
    return [client for client, _ in _stale_clients(view, service, lost, now, now)]


def _stale_clients(
    view: View, server: Service, lost: _Names, deployed_at: Timestamp, now: Timestamp
) -> Iterator[tuple[Service, Timestamp]]:
    """Yield each client with the time before which its tasks may have got an old address."""
    if not lost or not stack_of(server):
        return
    members = [member for member in members_of(view, SERVICE, stack_of(server)) if _stays(member)]
    for network_id, name in sorted(lost):
        askers = _askers(view, server, network_id)
        for owner in (member for member in members if _networks_with(member, name)):
            # Since its deploy, the resolvers have given out the address that a service keeps.
            since = deployed_at if owner.id == server.id else now
            for client_id in sorted(askers | {member.id for member in members if _depends_on(member, owner)}):
                client = view.services[client_id]
                memberships = map(own_networks, _tasks_from_before(view, client, since))
                if any(network_id in joined and joined & _networks_with(owner, name) for joined in memberships):
                    yield client, since


def _names(attachments: Iterable[NetworkAttachmentConfig]) -> _Names:
    return {(joined.target, alias) for joined in attachments for alias in joined.aliases}


def _stays(service: Service) -> bool:
    return not (service.pending_delete or service.retiring.pruned or is_job(service.spec))


def _networks_with(service: Service, name: str) -> set[str]:
    return {joined.target for joined in service.spec.task.networks if name in joined.aliases}


def _askers(view: View, server: Service, network_id: str) -> set[str]:
    """Return the ids of the services that were given the server's address. Other namespaces are not its to restart."""
    addresses = {virtual.address for virtual in server.endpoint.virtual_ips if virtual.network_id == network_id}
    tasks = view.tasks_in_network(network_id).values()
    asking = {task.service_id for task in tasks if addresses.intersection(task.status.container.sockets.looked_up)}
    clients = filter(_stays, filter(None, map(view.services.get, asking)))
    return {client.id for client in clients if namespace_of(name_of(client)) == namespace_of(name_of(server))}


def _depends_on(client: Service, server: Service) -> bool:
    return any(need.service == name_of(server) for need in client.spec.depends_on)


def _tasks_from_before(view: View, service: Service, since: Timestamp) -> Iterator[Task]:
    """Yield the running tasks from before that time, unless an update is going to replace them anyway."""
    is_outdated = outdated_test(view, service)
    for task in view.tasks_of_service(service.id).values():
        if is_wanted(task) and has_started(task) and ns(task.meta.created_at) < ns(since) and not is_outdated(task):
            yield task
