"""Refuses writes that name an unusable address, and warns of networks that they fill."""

from google.protobuf.message import Message
from swarm_api.control_pb2 import (
    ChangeServicesResponse,
    CreateServiceResponse,
    DeployStackResponse,
    UpdateServiceResponse,
)
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Network, Service
from swarm_api.releases import Release, cluster_version
from swarm_api.standalone_pb2 import ContainerChange
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.allocate.address_review import address_refusals, address_warnings
from swarm_manager.core.allocate.addresses import free_address
from swarm_manager.core.allocate.fixed_addresses import chosen_addresses, given_away
from swarm_manager.core.state.objects import names_an_address
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

_WITH_WARNINGS = (ChangeServicesResponse, CreateServiceResponse, DeployStackResponse, UpdateServiceResponse)


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Check any write, and add the warnings about addresses to its reply."""
    joining: dict[str, list[Service]] = {}
    for change in changes.change_set.changes:
        if change.kind == SERVICE.number and not change.object.service.pending_delete:
            for attachment in change.object.service.spec.task.networks:
                joining.setdefault(attachment.target, []).append(change.object.service)
    if not joining:
        return
    after = state_after(view, changes.change_set)
    for network_id, services in joining.items():
        if (network := after.networks.get(network_id)) is None:
            continue
        if refusal := next(address_refusals(after, network, services), None):
            raise RefusedError(refusal)
        if not changes.is_rollback and cluster_version(view.cluster) >= Release(0, 8):
            for service in services:
                _refuse_used_addresses(view, after, network, service)
        is_choosing = any(names_an_address(service.spec.task) for service in services)
        if isinstance(reply, _WITH_WARNINGS) or (isinstance(reply, ContainerChange) and is_choosing):
            reply.warnings.extend(address_warnings(after, network, services))


def _refuse_used_addresses(before: View, after: View, network: Network, service: Service) -> None:
    """Refuse only what the write names for the first time, so that a service can always be started and scaled."""
    old = before.services.get(service.id, Service()).spec.task
    had = {address for attachment in old.networks for address in chosen_addresses(old, attachment.target)}
    for address in given_away(after, network, service):
        if address in had:
            continue
        free = None if ":" in address else free_address(after, network)
        example = f" (compose: 'ipv4_address: {free}')" if free else ""
        raise RefusedError(
            f"Service {name_of(service)} cannot have the address {address} in {name_of(network)}: it is in use",
            Remedy(
                action="Choose a free address, or remove the network and deploy again.",
                cli=f"choose a free one{example}, or remove the network and deploy again",
            ),
        )
