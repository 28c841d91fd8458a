"""Standalone containers: create, start, stop, change and remove them (core/orchestrate/workloads/standalone.py)."""

from collections.abc import Callable, Iterator

from swarm_api.control_pb2 import CreateServiceRequest
from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.ids import hex_id, new_id, short_id
from swarm_api.kinds import NETWORK, SERVICE, name_of
from swarm_api.objects_pb2 import Service, WantedRun
from swarm_api.spec.networks import is_network, shared_service
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.validation_container import is_signal
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.standalone_pb2 import (
    ContainerChange,
    CreateContainerRequest,
    RemoveContainerRequest,
    SetContainerRunRequest,
    UpdateContainerRequest,
)
from swarm_api.states import is_at_rest
from swarm_api.types_pb2 import EndpointSpec, RestartPolicy

from swarm_manager.control import engine_networks
from swarm_manager.control.checks.port_checks import refuse_taken_ports
from swarm_manager.control.checks.service_checks import refuse_unfit_partners, resolve_spec
from swarm_manager.control.container_reads import ContainerReadRpcs, find_container
from swarm_manager.control.image_notes import record_images
from swarm_manager.control.network_waits import NetworkWaitRpcs
from swarm_manager.control.permitted import find, require, sees
from swarm_manager.control.service_updates import with_grace
from swarm_manager.control.writes import write
from swarm_manager.core.access.container_names import docker_name, is_name_taken, set_name
from swarm_manager.core.allocate.allocator import allocated_ports
from swarm_manager.core.allocate.shared_ports import sharers
from swarm_manager.core.backups.renamed_containers import renamed_records
from swarm_manager.core.orchestrate.specs.given_files import RECREATE, is_lost_for_good
from swarm_manager.core.orchestrate.workloads.standalone import (
    is_away,
    is_drained,
    is_over,
    needs_another_node,
    task_of,
)
from swarm_manager.core.schedule.projects import shared_node_warnings
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import AlreadyExistsError, BadRequestError, RefusedError
from swarm_manager.rpc.auth import caller_name
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder

_Request = SetContainerRunRequest | UpdateContainerRequest | RemoveContainerRequest


class StandaloneRpcs(ContainerReadRpcs, NetworkWaitRpcs):
    """Every RPC of standalone.proto."""

    async def CreateContainer(self, request: CreateContainerRequest) -> ContainerChange:
        """Create a container without starting it."""
        service_id = new_id()
        spec = _completed(request.spec, short_id(hex_id(service_id)))
        set_name(spec, spec.annotations.name, self._store.snapshot.cluster, grants(self._store.snapshot))
        _drop_default_cgroup_mode(self._store.snapshot, spec)
        prepared = await self._prepare(
            CreateServiceRequest(spec=spec, request_id=request.request_id, await_images=request.await_images)
        )
        if prepared.are_images_pending:
            return ContainerChange(images_pending=True)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> ContainerChange:
            _claim_name(snapshot, spec)
            resolved = resolve_spec(snapshot, prepared.request.spec, of_container=True)
            service = Service(id=service_id, spec=resolved, spec_changed_by=caller_name())
            refuse_unfit_partners(snapshot, [service])
            changes.create(service)
            changes.mounts = prepared.mount_terms()
            record_images(snapshot, changes, prepared.seen_images, prepared.image_platforms)
            visible = filter(sees(snapshot), snapshot.services.values())
            warnings = [*prepared.warnings, *shared_node_warnings(snapshot, resolved.task, visible)]
            return ContainerChange(id=hex_id(service_id), warnings=warnings)

        return await write(self._store, request, ContainerChange, decide)

    async def SetContainerRun(self, request: SetContainerRunRequest) -> ContainerChange:
        """Start, stop or restart a container."""
        if request.stop_signal and not is_signal(request.stop_signal):
            raise BadRequestError(f"{request.stop_signal[:40]!r} is not a signal: use a name (SIGTERM) or a number.")
        return await self._change(request, "update", lambda view, service: _set_run(view, service, request))

    async def UpdateContainer(self, request: UpdateContainerRequest) -> ContainerChange:
        """Change a container's name, networks, limits or restart policy."""
        return await self._change(request, "update", lambda view, service: _update(view, service, request))

    async def RemoveContainer(self, request: RemoveContainerRequest) -> ContainerChange:
        """Remove a container; its name is free at once."""

        def remove(view: View, service: Service) -> None:
            if _is_started(view, service) and not request.force:
                raise RefusedError(
                    f"Container {name_of(service)} is running: stop the container before removing or force remove."
                )
            service.pending_delete = service.run.stopped = True
            service.deletes_volumes |= request.volumes or service.spec.task.standalone.auto_remove
            service.run.stop_signal = "SIGKILL"

        return await self._change(request, "remove", remove)

    async def _change(self, request: _Request, verb: str, edit: Callable[[View, Service], None]) -> ContainerChange:
        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> ContainerChange:
            service = find_container(snapshot, request.container)
            if not isinstance(service, Service):
                raise RefusedError(
                    f"This container is a task of the service {service.service_annotations.name}; scale, update or "
                    "remove the service instead."
                )
            require(snapshot, [verb], SERVICE.noun, name_of(service))
            changed = copy_of(service)
            edit(snapshot, changed)
            if changed != service:
                if service.pending_delete and verb != "remove":
                    raise RefusedError(f"Container {name_of(service)} is being removed.")
                changes.update(changed)
            if name_of(changed) != name_of(service):
                for record in renamed_records(snapshot, service, name_of(changed)):
                    changes.follow(record)
            warnings = _start_warnings(snapshot, changed) if changed.run.number > service.run.number else ()
            return ContainerChange(id=hex_id(service.id), unchanged=changed == service, warnings=warnings)

        return await write(self._store, request, ContainerChange, decide)


def _completed(asked: ServiceSpec, own_id: str) -> ServiceSpec:
    """Return the spec of the container's service, with Docker's defaults."""
    for field, _ in asked.ListFields():
        if field.name not in ("annotations", "task", "endpoint", "replicated") or asked.replicated.replicas > 1:
            raise BadRequestError("A container has only a name, a task and ports; create a service for anything else.")
    spec = copy_of(asked)
    task = spec.task
    spec.annotations.name = asked.annotations.name or f"container-{own_id}"
    spec.replicated.replicas = 1
    spec.endpoint.mode = EndpointSpec.RESOLUTION_MODE_DNSRR
    task.standalone.SetInParent()
    if not task.HasField("restart"):
        task.restart.condition = RestartPolicy.CONDITION_NONE
    is_on_host = task.container.uts_mode or any(attachment.target == "host" for attachment in task.networks)
    if not (task.container.hostname or is_on_host or shared_service(task)):
        task.container.hostname = own_id
    return spec


def _drop_default_cgroup_mode(view: View, spec: ServiceSpec) -> None:
    """Leave the mode `host` to engines whose default it is. Their answers name it, and a policy would refuse that."""
    if spec.task.container.cgroupns_mode != "host":
        return
    if {node.description.engine.cgroup_version for node in view.nodes.values()} == {"1"}:
        spec.task.container.cgroupns_mode = ""


def _claim_name(view: View, spec: ServiceSpec) -> None:
    require(view, ["create"], SERVICE.noun, spec.annotations.name)
    if is_name_taken(view, spec):
        name = docker_name(Service(spec=spec))
        raise AlreadyExistsError(
            f'The name "/{name}" is already in use by a container or service; remove that one, or choose another name.'
        )


def _is_started(view: View, service: Service) -> bool:
    task = task_of(view, service)
    return not is_at_rest(service) and not (task is not None and is_over(service, task))


def _set_run(view: View, service: Service, request: SetContainerRunRequest) -> None:
    run = WantedRun(number=service.run.number, stop_signal=request.stop_signal)
    if request.HasField("stop_grace_period"):
        run.stop_grace_period.CopyFrom(with_grace(service, request.stop_grace_period).stop_grace_period)
    task = task_of(view, service)
    is_dead = task is not None and (is_away(view, task) or is_lost_for_good(task))
    if request.action == request.ACTION_STOP:
        if run.number and not service.pending_delete and (task is None or not is_over(service, task)):
            run.stopped = True
            service.run.CopyFrom(run)
    elif request.action == request.ACTION_RESTART or is_dead or not _is_started(view, service):
        engine_networks.refuse_start_outside(service)
        _refuse_unfit_place(view, service)
        if is_at_rest(service):
            _refuse_ports_of_others(view, service)
        run.number += 1
        run.is_restart = request.action == request.ACTION_RESTART
        service.run.CopyFrom(run)
        ports = allocated_ports(view, service)  # in this commit, so that only one of two starts gets a port
        del service.endpoint.ports[:]
        service.endpoint.ports.extend(ports)


def _start_warnings(view: View, service: Service) -> Iterator[str]:
    task = task_of(view, service)
    if task is not None and needs_another_node(view, service, task):
        yield (
            f"The node of container {name_of(service)} is down or removed; if another node can take the container, it "
            "starts there without its own files."
        )


def _refuse_unfit_place(view: View, service: Service) -> None:
    task = task_of(view, service)
    if task is not None and is_lost_for_good(task):
        raise RefusedError(
            f"Container {name_of(service)} cannot start, because the files that were copied into it are gone or on "
            f"another node than its data; {RECREATE}."
        )
    if task is None or is_away(view, task):
        return
    if is_drained(view, task):
        raise RefusedError(
            f"The node of container {name_of(service)} is drained; make it active, or create the container again."
        )
    partner = view.tasks.get(task.shares_network_of)
    if task.shares_network_of and (partner is None or not is_live(partner) or is_at_rest(partner)):
        raise RefusedError(f"Container {name_of(service)} shares the network of a container that does not run.")


def _refuse_ports_of_others(view: View, service: Service) -> None:
    unshared = ServiceSpec(annotations=service.spec.annotations)
    for port in ports_to_publish(service.spec.endpoint):
        others = sharers(view, service, port)
        for other in others:  # it would get a part of their connections
            require(view, ["update"], SERVICE.noun, name_of(other))
        if not others:
            unshared.endpoint.ports.append(port)
    refuse_taken_ports(view, unshared, Service(id=service.id))


def _update(view: View, service: Service, request: UpdateContainerRequest) -> None:
    if request.name:
        policy = policy_of(view.cluster, name_of(service))
        set_name(service.spec, request.name, view.cluster, grants(view))
        _claim_name(view, service.spec)
        if policy_of(view.cluster, name_of(service)) != policy:
            raise RefusedError(f"The name {request.name} is under another policy; create a new container there.")
    spec = copy_of(service.spec)
    _change_networks(view, service, spec, request)
    engine_networks.note_default_network(view, service, spec)
    for name in ("restart", "resources"):
        if request.HasField(name):
            getattr(spec.task, name).CopyFrom(getattr(request, name))
    for limit in ("cpu_shares", "cpuset_cpus", "memory_swap_bytes"):
        if request.HasField(limit):
            setattr(spec.task.container, limit, getattr(request, limit))
    if request.dns_aliases:
        spec.task.container.dns_config.aliases.update(request.dns_aliases)
    if request.HasField("client_data"):
        spec.task.standalone.client_data = request.client_data
    service.spec.CopyFrom(resolve_spec(view, spec, service, of_container=True))
    service.spec_changed_by = caller_name()


def _change_networks(view: View, service: Service, spec: ServiceSpec, request: UpdateContainerRequest) -> None:
    name, attachments = spec.annotations.name, spec.task.networks
    if request.disconnect in ENGINE_NETWORKS:
        engine_networks.leave(service, spec, request.disconnect)
    elif request.disconnect:
        network = find(view, NETWORK, request.disconnect)
        attachment = next((attachment for attachment in attachments if attachment.target == network.id), None)
        if attachment is None:
            raise RefusedError(f"Container {name} is not connected to the network {name_of(network)}.")
        attachments.remove(attachment)
    if request.connect.target in ENGINE_NETWORKS:
        engine_networks.join(service, spec, request.connect)
    elif request.HasField("connect"):
        network = find(view, NETWORK, request.connect.target)
        for attachment in list(attachments):
            if attachment.target == network.id:
                if not _is_started(view, service) and set(request.connect.addresses) <= set(attachment.addresses):
                    return  # as in an engine, the first connection stays
                raise AlreadyExistsError(f"Container {name} is already connected to the network {name_of(network)}.")
            if attachment.target == "bridge":  # what a container has without naming any
                attachments.remove(attachment)
            elif not is_network(attachment.target):
                raise RefusedError(f"Container {name} has the network mode {attachment.target}, and can join no other.")
        attachments.add(target=network.id, aliases=request.connect.aliases, addresses=request.connect.addresses)
