"""Restarts the clients of a name whose address has gone, while the name itself lives on.

That happens when a service leaves one of the networks that it shares with a client, or when its name passes to another
service.  Programs such as nginx look a name up only once, so all tasks count that a resolver has given the address.
A node reports that with a delay, and knows nothing of lookups before its upgrade.  So the likely clients count as well:
those that say `depends_on`, and web servers without data.
"""

from collections.abc import Iterator

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.namespaces import namespace_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted

from swarm_manager.core.data.mounts import has_local_data
from swarm_manager.core.orchestrate.slots.parted_tasks import own_networks
from swarm_manager.core.orchestrate.slots.restart import ask_for_restart
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import has_started, mentions_routes, stack_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_WEB_PORTS = (80, 443)


def restart_stale_clients(txn: PlanningTransaction, before: Service, after: Service) -> None:
    """Restart the services that may still use an address which this change takes from a name."""
    lost = _kept_names(before) - _kept_names(after)
    if not lost or not stack_of(before):
        return
    members = [member for member in members_of(txn, SERVICE, stack_of(before)) if _stays(member)]
    for network_id, name in sorted(lost):
        askers = _askers(txn, before, network_id)
        for owner in (member for member in members if _networks_with(member, name)):
            # Since its deploy, the resolvers have given out the address that a service keeps.
            since = before.retiring.asked_at if owner.id == before.id else txn.now
            for client_id in sorted(askers | {member.id for member in members if _may_call(member, owner)}):
                client = txn.services[client_id]
                memberships = map(own_networks, _tasks_from_before(txn, client, since))
                if any(network_id in joined and joined & _networks_with(owner, name) for joined in memberships):
                    ask_for_restart(txn, client, since)


def _kept_names(service: Service) -> set[tuple[str, str]]:
    return {(kept.target, alias) for kept in service.retiring.networks for alias in kept.aliases}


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


def _may_call(client: Service, server: Service) -> bool:
    if any(need.service == name_of(server) for need in client.spec.depends_on):
        return True
    if client.id == server.id or any(need.service == name_of(client) for need in server.spec.depends_on):
        return False
    is_front = mentions_routes(client) or any(port.target_port in _WEB_PORTS for port in client.spec.endpoint.ports)
    return is_front and not has_local_data(client.spec.task)


def _tasks_from_before(view: View, service: Service, since: Timestamp) -> Iterator[Task]:
    """Yield the running tasks from before that time, unless an update is going to replace them anyway."""
    is_outdated = outdated_test(view, service)
    for task in view.tasks_of_service(service.id).values():
        if is_wanted(task) and has_started(task) and ns(task.meta.created_at) < ns(since) and not is_outdated(task):
            yield task
