"""Deploys a part of a stack to a manager of 0.2."""

from collections.abc import Iterable

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.stack_parts import skip_absent_dependencies


def settle_dependencies(request: DeployStackRequest, members: Iterable[Service]) -> None:
    """Replace `skip_absent_dependencies` by its outcome for a stack with these services."""
    request.skip_absent_dependencies = False
    skip_absent_dependencies(request.services, (name_of(service) for service in members if not service.pending_delete))
