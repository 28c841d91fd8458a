"""What users' writes may do to an autoscaled service, and what they learn of it."""

from collections.abc import Iterator

from google.protobuf.message import Message
from swarm_api.control_pb2 import (
    ChangeServicesResponse,
    CreateServiceResponse,
    DeployStackResponse,
    PreviewServiceChangeResponse,
    UpdateServiceResponse,
)
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_stopped
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.autoscale.obstacles import cores_below_target, why_fixed
from swarm_manager.core.autoscale.rules import SHRINK_AFTER_S
from swarm_manager.core.orchestrate.specs.kept_count import with_kept_count, within_range
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

_REPLIES = (
    ChangeServicesResponse,
    CreateServiceResponse,
    DeployStackResponse,
    PreviewServiceChangeResponse,
    UpdateServiceResponse,
)


def counted_update(present: ServiceSpec, asked: ServiceSpec) -> tuple[ServiceSpec, list[str]]:
    """Return the spec that an update stores, and its warnings.

    Only an update that changes nothing else sets the count: any other may carry one that was read some time ago.
    """
    if not (present.HasField("autoscale") and asked.HasField("autoscale")):
        return within_range(asked), []
    if _is_scale(present, asked):
        return asked, []
    kept = with_kept_count(present, asked)
    if asked.replicated in (present.replicated, kept.replicated):
        return kept, []
    name, count = asked.annotations.name, kept.replicated.replicas
    return kept, [f"Service {name} is autoscaled, so this update leaves it with {count} replicas; scale it separately."]


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Refuse autoscaling that cannot work and a count outside its range, and say what follows from a scale."""
    written = (change.object.service for change in changes.change_set.changes if change.kind == SERVICE.number)
    autoscaled = [service for service in written if service.spec.HasField("autoscale") and not service.pending_delete]
    if not autoscaled or not isinstance(reply, _REPLIES):
        return
    after = state_after(view, changes.change_set)
    for service in autoscaled:
        before = view.services.get(service.id) or Service()
        if within_range(service.spec) != service.spec:
            raise _out_of_range(service)
        if reason := why_fixed(after, service):
            # Data that appeared by themselves must not hold up a correction or a rollback.
            was_fixed = before.spec.HasField("autoscale") and why_fixed(view, before)
            if not (was_fixed or changes.is_rollback):
                raise RefusedError(
                    f"Service {name_of(service)} cannot be autoscaled, because {reason}; remove that, or give it a "
                    "fixed number of replicas."
                )
            reply.warnings.append(f"Service {name_of(service)} is not autoscaled for now, because {reason}.")
        elif not isinstance(reply, DeployStackResponse):
            reply.warnings.extend(_about_scale(before.spec, service.spec))
        if cores := cores_below_target(view, service):
            reply.warnings.append(
                f"Service {name_of(service)} will never grow by its CPU target of "
                f"{service.spec.autoscale.nano_cpus / 1e9:g} cores, because the largest node has {cores:g}; give the "
                "target in cores, such as 0.7 for 70 % of one."
            )


def _is_scale(before: ServiceSpec, after: ServiceSpec) -> bool:
    scaled = copy_of(before)
    scaled.replicated.CopyFrom(after.replicated)
    return scaled == after


def _about_scale(before: ServiceSpec, after: ServiceSpec) -> Iterator[str]:
    is_start = is_stopped(before) and after.replicated.replicas == before.replicated.stopped_replicas
    if before == after or is_start or is_stopped(after) or not _is_scale(before, after):
        return
    name, settings = after.annotations.name, after.autoscale
    if not after.replicated.replicas:
        yield f"Service {name} is autoscaled, but stays at 0 replicas until you scale it up or deploy it again."
    else:
        yield (
            f"Service {name} is autoscaled from {settings.min_replicas} to {settings.max_replicas} replicas, so this "
            f"count does not last: it grows as soon as the load asks for more, and shrinks after "
            f"{SHRINK_AFTER_S / 60:.0f} minutes of less."
        )


def _out_of_range(service: Service) -> RefusedError:
    name, settings, count = name_of(service), service.spec.autoscale, service.spec.replicated.replicas
    flag = "--autoscale-min" if count < settings.min_replicas else "--autoscale-max"
    return RefusedError(
        f"Service {name} is autoscaled from {settings.min_replicas} to {settings.max_replicas} replicas, so it cannot "
        f"have {count}",
        Remedy(
            action="Change the range first.",
            cli=f"change the range with 'swarm-cli service update {flag} {count} {name}'",
        ),
    )
