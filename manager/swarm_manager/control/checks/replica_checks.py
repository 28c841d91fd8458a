"""Warns of replicas without their service's data, and of guards that do not hold, whichever request makes them."""

from itertools import islice

from google.protobuf.message import Message
from swarm_api.control_pb2 import (
    ChangeServicesResponse,
    CreateServiceResponse,
    DeployStackResponse,
    UpdateServiceResponse,
)
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.control.checks.budget_checks import budget_warnings
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.mounts.new_replicas import new_replica_warnings
from swarm_manager.core.mounts.removed_replicas import removed_replica_warnings
from swarm_manager.core.orchestrate.slots.disconnects import overlap_warnings
from swarm_manager.core.state.snapshot import View

_MAX_WARNINGS = 100  # the reply is part of the commit
_REPLIES = (ChangeServicesResponse, CreateServiceResponse, DeployStackResponse, UpdateServiceResponse)


def review(view: View, change_set: ChangeSet, reply: Message) -> None:
    """Add the warnings about new and removed replicas to the reply of a write or a dry run."""
    if not isinstance(reply, _REPLIES):
        return
    after = state_after(view, change_set)
    warnings: list[str] = []
    for change in change_set.changes:
        if change.kind == SERVICE.number:
            before, service = view.services.get(change.id, Service()).spec, change.object.service
            replicas_before = before.replicated.replicas or before.replicated.stopped_replicas
            warnings += new_replica_warnings(after, service, replicas_before)
            warnings += removed_replica_warnings(after, service, replicas_before)
            warnings += budget_warnings(before, service.spec)
            warnings += overlap_warnings(before, service.spec)
    reply.warnings.extend(islice(dict.fromkeys(warnings), _MAX_WARNINGS))
