"""Canaries: a change of a service that only a share of its tasks gets at first.

Theory of operation
    `Service.canary` is written in the same commit as the changed spec.  It holds the spec from before: the stable
    side.  From then on each task matches the current spec, the stable side, or neither (an earlier canary, an
    interrupted update).  A task that is lost, failed or moved is replaced by one of the same side; new slots start on
    the stable side; and the update (see `update`) gives the current spec to as many slots as the share says, monitors
    them, and waits.  The tasks themselves show which slots are the canary.

    Further changes of the spec apply to the canary alone.  The number of replicas applies to both sides, and so do
    fields that do not affect the container, such as placement: no task is replaced for them.

    After a promotion the canary is an ordinary update.  The stable side is kept until all tasks are updated, because
    a rollback restores it.
"""

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.objects_pb2 import Service, SpecRevision, UpdateStatus
from swarm_api.spec.task_template import merge_container_fields
from swarm_api.types_pb2 import Share

from swarm_manager.core.orchestrate.specs.spec_changes import is_host_port, is_replacing, start_over
from swarm_manager.core.releases import oldest_held
from swarm_manager.core.state.objects import copy_of


def has_unpromoted_canary(service: Service) -> bool:
    """Whether some tasks do not get the service's current spec yet."""
    return service.HasField("canary") and not service.canary.promoted


def size_of(share: Share, total: int) -> int:
    """The number of tasks in a share of `total`: at least one, at most all."""
    wanted = share.tasks if share.HasField("tasks") else total * share.percent // 100
    return min(max(int(wanted), 1), total)


def stable_side(service: Service) -> Service:
    """The service as tasks outside the canary see it."""
    return side_of(service, SpecRevision(version=service.canary.stable_version, spec=service.canary.stable))


def side_of(service: Service, revision: SpecRevision) -> Service:
    """Return the service as the tasks see it that keep the containers of an earlier spec."""
    side = copy_of(service)
    before = revision.spec
    side.spec.task.CopyFrom(merge_container_fields(service.spec.task, before.task))
    side.spec.endpoint.CopyFrom(before.endpoint)
    side.endpoint.spec.CopyFrom(before.endpoint)
    published = {(p.target_port, p.protocol) for p in before.endpoint.ports if not is_host_port(p)}
    kept = [p for p in service.endpoint.ports if not is_host_port(p) and (p.target_port, p.protocol) in published]
    del side.endpoint.ports[:]
    side.endpoint.ports.extend([*kept, *(p for p in before.endpoint.ports if is_host_port(p))])
    side.spec_version.CopyFrom(revision.version)
    return side


def start_or_continue(before: Service, changed: Service, requested: Share | None, at: Timestamp) -> None:
    """Start a canary for a change of the spec, or extend the current canary to it.

    `changed` is a copy of `before` with the new spec; its canary and update status are set here. `requested`: the
    share that the user asked for.
    """
    start_over(before, changed)
    if not is_replacing(before.spec, changed.spec) and requested is None:
        _copy_replicas(before, changed)
        return
    configured = changed.spec.update.canary if changed.spec.update.HasField("canary") else None
    share = requested or (before.canary.share if has_unpromoted_canary(before) else None) or configured
    replicas = int(changed.spec.replicated.replicas)
    is_for_all = share is not None and changed.spec.HasField("replicated") and size_of(share, replicas) == replicas
    if share is None or (is_for_all and not before.HasField("canary")):
        changed.ClearField("canary")
        return
    if not before.HasField("canary"):
        held = oldest_held(before) if before.rollout.stalled else None
        stable = held or SpecRevision(version=before.spec_version, spec=before.spec)
        changed.canary.stable.CopyFrom(stable.spec)
        changed.canary.stable_version.CopyFrom(stable.version)
    _copy_replicas(before, changed)
    changed.canary.share.CopyFrom(share)
    changed.canary.promoted = False
    changed.update_status.CopyFrom(
        UpdateStatus(
            state=UpdateStatus.STATE_UPDATING, started_at=at, message="update in progress, for the canary only"
        )
    )


def _copy_replicas(before: Service, changed: Service) -> None:
    """Copy a new number of replicas to the stable side, so that a rollback of the canary keeps it."""
    if not before.HasField("canary") or not changed.canary.stable.HasField("replicated"):
        return
    if before.spec.replicated.replicas != changed.spec.replicated.replicas:
        changed.canary.stable.replicated.replicas = changed.spec.replicated.replicas


def promote(service: Service, who: str, at: Timestamp) -> None:
    """Extend the canary to all tasks as an ordinary update. Earlier failures no longer count."""
    service.canary.promoted = True
    status = service.update_status
    status.state = UpdateStatus.STATE_UPDATING
    status.resumed_at.CopyFrom(at)
    status.failed = False
    status.ClearField("completed_at")
    status.message = f"canary promoted by {who or 'a user'}, update in progress"
