"""Keeps a rollback from running one-shots again, and warns of what going back means for data."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice

from google.protobuf.message import Message
from swarm_api.control_pb2 import ChangeServicesResponse, DeployStackResponse, UpdateServiceResponse
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.control.checks.volume_checks import unknown_volumes
from swarm_manager.control.permitted import described, sees
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.orchestrate.slots.single_runs import way_to_end
from swarm_manager.core.orchestrate.updates.rollback_effects import own_volumes, released_dependents
from swarm_manager.core.orchestrate.updates.skipped_one_shots import (
    must_skip,
    not_run_again,
    runs_to_its_end,
    skip_restored,
)
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.change_sets import ChangeSetBuilder

_MAX_WARNINGS = 20  # the reply is part of the commit


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Record the runs that a rollback skips, and add the warnings to the reply of a write or a dry run."""
    if not isinstance(reply, ChangeServicesResponse | DeployStackResponse | UpdateServiceResponse):
        return
    if isinstance(reply, DeployStackResponse) and not changes.is_rollback:
        return  # a file says which versions belong together
    written = (change for change in changes.change_set.changes if change.kind == SERVICE.number and not change.delete)
    services = [change.object.service for change in written]
    after = state_after(view, changes.change_set)
    if changes.is_rollback:
        skipped = [service for service in services if must_skip(view, after, service)]
        for service in skipped:
            skip_restored(view, service)
        warnings = chain(about_skipped(view, filter(sees(after), skipped)), _about_volumes(view, services))
        reply.warnings.extend(islice(warnings, _MAX_WARNINGS))
    else:
        reply.warnings.extend(islice(_about_restarts(view, after, services), _MAX_WARNINGS))


def about_skipped(before: View, skipped: Iterable[Service]) -> Iterator[str]:
    """Yield the sentences that name the skipped one-shots, and their tasks that still run."""
    for service in skipped:
        name = name_of(service)
        yield f"A rollback undoes no migration, and {not_run_again(name)}."
        for _, task in sorted(before.tasks_of_service(service.id).items()):
            if runs_to_its_end(before, service, task):
                yield f"A task of {name} still runs, and goes on to its end; {way_to_end(task)}."


def _about_volumes(before: View, services: list[Service]) -> Iterator[str]:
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
