"""Warns of what going back means for data: an old migration runs again, or a volume has gone meanwhile."""

from collections.abc import Iterator
from itertools import islice

from google.protobuf.message import Message
from swarm_api.control_pb2 import ChangeServicesResponse, DeployStackResponse, UpdateServiceResponse
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.control.checks.volume_checks import unknown_volumes
from swarm_manager.control.permitted import described
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.orchestrate.updates.rollback_effects import own_volumes, released_dependents, runs_old_version
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.change_sets import ChangeSetBuilder

_MAX_WARNINGS = 20  # the reply is part of the commit


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Add the warnings to the reply of a write or a dry run."""
    if not isinstance(reply, ChangeServicesResponse | DeployStackResponse | UpdateServiceResponse):
        return
    if isinstance(reply, DeployStackResponse) and not changes.is_rollback:
        return  # a file says which versions belong together
    written = (change for change in changes.change_set.changes if change.kind == SERVICE.number and not change.delete)
    services = [change.object.service for change in written]
    after = state_after(view, changes.change_set)
    about = _about_rollback if changes.is_rollback else _about_restarts
    reply.warnings.extend(islice(about(view, after, services), _MAX_WARNINGS))


def _about_rollback(before: View, after: View, services: list[Service]) -> Iterator[str]:
    for service in services:
        if runs_old_version(before, after, service):
            yield (
                f"The earlier version of {name_of(service)} runs again, on the data as they are now. A rollback undoes "
                "no migration: if the earlier code cannot use the data, restore them too."
            )
    for name in unknown_volumes(before, sorted({name for service in services for name in own_volumes(service)})):
        yield (
            f"The cluster no longer knows the volume {name}, so the rollback begins with an empty one. If you need "
            "its data, restore them."
        )


def _about_restarts(before: View, after: View, services: list[Service]) -> Iterator[str]:
    for service in services:
        for dependent in released_dependents(before, after, service):
            yield (
                f"The new version of {described(after, dependent)} will start with the earlier version of "
                f"{name_of(service)}, whose own new version failed. If it needs that one, roll it back."
            )
