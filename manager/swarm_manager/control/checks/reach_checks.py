"""Refuses a deploy that leaves open whether something is to stay open, and says what a default has closed.

A port that answers strangers never closes because an address was left out: its clients would fail without a word, and
a client of 0.7 leaves out 0.0.0.0.
"""

from collections.abc import Iterator, Mapping

from google.protobuf.message import Message
from swarm_api.addresses import LOOPBACK
from swarm_api.control_pb2 import DeployStackResponse, UpdateServiceResponse
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.port_reach import is_database_port, ports_to_publish
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.allocate.closed_ports import closes_by_default
from swarm_manager.core.overview.still_open import ANY_ADDRESS, Opening, how_to_bind, open_database_port, opening_of
from swarm_manager.core.state.objects import port_key, port_text
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Raise RefusedError, or add notes to the reply."""
    if changes.mounts.keeps_specs or not closes_by_default(view):
        return
    written = {
        change.id: change.object.service for change in changes.change_set.changes if change.kind == SERVICE.number
    }
    if deployed := _deployed(view, changes, written, reply):
        after = state_after(view, changes.change_set)
        for service in deployed:
            if opening := opening_of(after, service):
                raise _refusal(opening)
    notes = getattr(reply, "notes", getattr(reply, "warnings", []))
    for service in written.values():
        before = view.services.get(service.id)
        had = ServiceSpec() if before is None else before.spec
        if service.spec.endpoint == had.endpoint:
            continue
        for port in ports_to_publish(service.spec.endpoint):
            if port.has_default_address and not changes.is_rollback and _was_open(view, written, service, port):
                raise _refusal(open_database_port(service, port))
        notes.extend(_closings(service, had))
        if changes.is_rollback:
            notes.extend(_reopenings(service, had))


def _deployed(view: View, changes: ChangeSetBuilder, written: Mapping[str, Service], reply: Message) -> list[Service]:
    """Return the services that the user deploys: all of a file, or one that gets other containers or ports."""
    if changes.is_rollback or not isinstance(reply, DeployStackResponse | UpdateServiceResponse):
        return []
    if isinstance(reply, DeployStackResponse) and not reply.job_id:
        return changes.mounts.deployed or []
    kept = (service for service in written.values() if service.id in view.services and not service.pending_delete)
    return [service for service in kept if _release(service.spec) != _release(view.services[service.id].spec)]


def _release(spec: ServiceSpec) -> tuple[object, ...]:
    return spec.task.container, list(spec.task.networks), list(spec.endpoint.ports)


def _was_open(view: View, written: Mapping[str, Service], service: Service, port: PortConfig) -> bool:
    """Say whether the service, or one whose place it takes, has this database port open now."""
    key, group = port_key(port), service.spec.task.standalone.port_group
    for holder in (view.services[holder_id] for holder_id in view.services_by_port.get(key, ())):
        is_of_group = bool(group) and holder.spec.task.standalone.port_group == group
        had = (one for one in holder.spec.endpoint.ports if port_key(one) == key)
        is_open = any(is_database_port(one) and not one.host_ip for one in had)
        if is_open and (holder.id in written or is_of_group):
            return True
    return False


def _closings(service: Service, had: ServiceSpec) -> Iterator[str]:
    endpoint = service.spec.endpoint
    if endpoint.internal and endpoint.ports:
        yield f"{name_of(service)} publishes no ports, because all its networks are internal."
    for port in ports_to_publish(endpoint):
        if port.has_default_address and port not in had.endpoint.ports:
            yield (
                f"Port {port_text(port)} of {name_of(service)} leads to a database's port, so it answers only on "
                f"{LOOPBACK}: to open it, {how_to_bind(service, port, ANY_ADDRESS)}."
            )


def _reopenings(service: Service, had: ServiceSpec) -> Iterator[str]:
    open_now = {port_key(port) for port in ports_to_publish(had.endpoint) if not port.host_ip}
    for port in ports_to_publish(service.spec.endpoint):
        if port.any_address and port_key(port) not in open_now:
            yield (
                f"Port {port_text(port)} of {name_of(service)} leads to a database's port, and is open again to all "
                f"who reach a node: to close it, {how_to_bind(service, port, LOOPBACK)}."
            )


def _refusal(opening: Opening) -> RefusedError:
    return RefusedError(f"{opening.cause}, so nothing was changed", opening.remedy)
