"""What a service's tasks look like: how a new one is made, and whether an existing one is outdated."""

from collections.abc import Callable

from swarm_api.objects_pb2 import NetworkAttachment, Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import is_network
from swarm_api.spec.task_template import container_fields
from swarm_api.specs_pb2 import PrivilegePolicy, TaskSpec
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import TASK_STATE_PENDING, NetworkAttachmentConfig

from swarm_manager.core.allocate.allocator import joins_ingress
from swarm_manager.core.allocate.closed_ports import closes_by_default
from swarm_manager.core.orchestrate.specs.spec_changes import host_ports_of
from swarm_manager.core.releases import container_ports
from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def task_template(txn: PlanningTransaction, service: Service) -> Task:
    """What all new tasks of the service have in common: everything but id, slot, node and desired state."""
    task = Task(service_id=service.id, spec=service.spec.task, spec_version=service.spec_version)
    task.meta.created_at.CopyFrom(txn.now)
    task.status.timestamp.CopyFrom(txn.now)
    task.status.message = "created"
    task.service_annotations.CopyFrom(service.spec.annotations)
    task.endpoint.CopyFrom(service.endpoint)
    task.endpoint.ClearField("virtual_ips")
    policy, bind_roots = policy_of(txn.cluster, service.spec.annotations.name)
    if policy == PrivilegePolicy.PRIVILEGE_POLICY_RESTRICTED:
        task.restricted = True
        task.bind_roots.extend(bind_roots)
    task.on_only_node = len(txn.nodes) == 1 and any(m.bind_create_on_only_node for m in task.spec.container.mounts)
    task.container_generation = service.container_generation
    task.of_job = is_job(service.spec)
    task.binds_own_names = closes_by_default(txn)
    if is_standalone(service):
        task.run.CopyFrom(service.run)
        del task.endpoint.ports[:]  # the service has none until it is started, but the engine needs its own now
        # The engine binds no port of a container that has only internal networks, unless it is also in ingress.
        if not (service.spec.endpoint.internal and joins_ingress(txn, service)):
            task.endpoint.ports.extend(host_ports_of(service.spec))
    task.networks.extend(_attachments(txn, service, needs_ingress=_serves_kept(service)))
    if not task.networks:  # nothing to allocate
        task.status.state = TASK_STATE_PENDING
    return task


def outdated_test(view: View, service: Service) -> Callable[[Task], bool]:
    """A function that tells whether a task of the service must be replaced to match the service's spec.

    It compares once per version of the spec. An update that changes nothing about the containers replaces nothing.
    After a stop or a request to restart, tasks from before it are outdated, too.
    """
    restarted_ns = ns(service.restart_asked_at)
    wanted = container_fields(service.spec.task)
    host_ports = host_ports_of(service.spec)
    networks = {attachment.network_id for attachment in _attachments(view, service)}
    known = {service.spec_version.index: False}
    has_routes = is_routed(view, service)  # labels can begin to count without a new version

    def is_outdated(task: Task) -> bool:
        if has_routes and not networks <= {attachment.network_id for attachment in task.networks}:
            return True
        if not service.retiring.pruned and any(attachment.of_later_release for attachment in task.networks):
            return True
        version = task.spec_version.index
        if version not in known:
            known[version] = (
                container_fields(task.spec) != wanted
                or container_ports(task.endpoint.spec.ports) != host_ports
                or not networks <= {attachment.network_id for attachment in task.networks}
                or (service.spec.endpoint.internal and _has_way_out(view, task))
            )
        return known[version] or task.before_stop or ns(task.meta.created_at) < restarted_ns

    return is_outdated


def _has_way_out(view: View, task: Task) -> bool:
    ingress = view.ingress_network()
    return ingress is not None and any(one.network_id == ingress.id and not one.inbound_only for one in task.networks)


def or_superseded(service: Service, is_outdated: Callable[[Task], bool]) -> Callable[[Task], bool]:
    """Extend the test to replaced tasks from before the service's latest update, restart or rollback.

    They may have the present spec, but how they ended says nothing about the present run.
    """
    began_ns = ns(service.update_status.started_at)
    return lambda task: is_outdated(task) or (not is_wanted(task) and ns(task.meta.created_at) < began_ns)


def cluster_attachments(task: TaskSpec) -> list[NetworkAttachmentConfig]:
    """The attachments to the cluster's networks."""
    return [attachment for attachment in task.networks if is_network(attachment.target)]


def _serves_kept(service: Service) -> bool:
    """Say whether a new task has to answer at routes or ports that an unfinished deploy removes."""
    can_join = all(is_network(attachment.target) for attachment in service.spec.task.networks)
    return can_join and bool(service.retiring.routes or service.retiring.ports)


def _attachments(view: View, service: Service, *, needs_ingress: bool = False) -> list[NetworkAttachment]:
    """The networks that the service's tasks join, without addresses: those in the spec, and perhaps ingress."""
    named = cluster_attachments(service.spec.task)
    wanted = {a.target: NetworkAttachment(network_id=a.target, aliases=a.aliases) for a in named}
    ingress = view.ingress_network()
    if ingress is not None and (needs_ingress or joins_ingress(view, service)):
        wanted.setdefault(
            ingress.id, NetworkAttachment(network_id=ingress.id, inbound_only=service.spec.endpoint.internal)
        )
    return list(wanted.values())
