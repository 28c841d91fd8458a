"""Refuses writes that name an unusable address, and warns of networks that they fill."""

from google.protobuf.message import Message
from swarm_api.control_pb2 import (
    ChangeServicesResponse,
    CreateServiceResponse,
    DeployStackResponse,
    UpdateServiceResponse,
)
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.standalone_pb2 import ContainerChange
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.allocate.address_review import address_refusals, address_warnings
from swarm_manager.core.state.objects import names_an_address
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError

_WITH_WARNINGS = (ChangeServicesResponse, CreateServiceResponse, DeployStackResponse, UpdateServiceResponse)


def review(view: View, change_set: ChangeSet, reply: Message) -> None:
    """Check any write, and add the warnings about addresses to its reply."""
    joining: dict[str, list[Service]] = {}
    for change in change_set.changes:
        if change.kind == SERVICE.number and not change.object.service.pending_delete:
            for attachment in change.object.service.spec.task.networks:
                joining.setdefault(attachment.target, []).append(change.object.service)
    if not joining:
        return
    after = state_after(view, change_set)
    for network_id, services in joining.items():
        if (network := after.networks.get(network_id)) is None:
            continue
        if refusal := next(address_refusals(after, network, services), None):
            raise RefusedError(refusal)
        is_choosing = any(names_an_address(service.spec.task) for service in services)
        if isinstance(reply, _WITH_WARNINGS) or (isinstance(reply, ContainerChange) and is_choosing):
            reply.warnings.extend(address_warnings(after, network, services))
