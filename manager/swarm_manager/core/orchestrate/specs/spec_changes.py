"""What a change of a service's spec means for its tasks and its update, and what a rollback restores.

The proposer of the change decides this and writes it into the same entry; the state machine only stores it.
"""

from swarm_api.defaults import UPDATE_MONITOR_S
from swarm_api.objects_pb2 import Service, SpecRevision
from swarm_api.spec.modes import is_job
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.task_template import container_fields
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig, UpdateConfig

from swarm_manager.core.orchestrate.specs.spec_fates import never_worked
from swarm_manager.core.releases import container_ports, is_admitted, oldest_held
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK as AUTOMATIC_ROLLBACK
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import duration_ns, seconds_ns
from swarm_manager.core.state.update_states import ROLLING_BACK


def config_in_force(service: Service) -> UpdateConfig:
    """Return the settings of the service's update, or of its rollback."""
    return service.spec.rollback if service.update_status.state in ROLLING_BACK else service.spec.update


def monitor_ns(service: Service) -> int:
    """Return for how long the failure of a proven task still counts against its update."""
    config = config_in_force(service)
    return duration_ns(config.monitor) if config.HasField("monitor") else seconds_ns(UPDATE_MONITOR_S)


def is_replacing(before: ServiceSpec, after: ServiceSpec) -> bool:
    """Whether the change replaces the service's tasks."""
    if container_fields(before.task) != container_fields(after.task):
        return True
    if _needs_ingress(after) and not _needs_ingress(before):
        return True  # the tasks have to join the ingress network
    if after.endpoint.internal and not before.endpoint.internal and _needs_ingress(before):
        return True  # the tasks have a way out through it
    return host_ports_of(before) != host_ports_of(after)


def _needs_ingress(spec: ServiceSpec) -> bool:
    return bool(spec.routes) or not all(map(is_host_port, ports_to_publish(spec.endpoint)))


def is_switched_off(spec: ServiceSpec) -> bool:
    """Say whether the spec asks for no task at all, because it was stopped or scaled to zero."""
    if spec.HasField("replicated"):
        return not spec.replicated.replicas
    if spec.HasField("replicated_job"):
        return not spec.replicated_job.total_completions
    return bool(getattr(spec, "global").stopped)


def is_host_port(port: PortConfig) -> bool:
    """Whether the port is only published on the task's own node: such a port belongs to the container."""
    return port.publish_mode == PortConfig.PUBLISH_MODE_HOST


def host_ports_of(spec: ServiceSpec) -> list[PortConfig]:
    """The ports that are only published on the task's own node."""
    return container_ports(spec.endpoint.ports)


def start_over(before: Service, changed: Service) -> None:
    """Reset the progress that a new spec invalidates; `changed` is a copy of `before` with that spec.

    A change that replaces tasks is a new update and does not inherit "paused" from the one before; with any other
    change the current update continues.  A job that is forced runs once more.
    """
    if is_replacing(before.spec, changed.spec):
        changed.ClearField("update_status")
        changed.ClearField("restart_asked_at")
    if is_replacing(before.spec, changed.spec) and not is_job(changed.spec):
        changed.ClearField("skipped_run")
    if changed.spec.task.restart != before.spec.task.restart:
        changed.ClearField("restart_origin")
    if is_job(changed.spec) and changed.spec.task.force_update > before.spec.task.force_update:
        changed.job_iteration.index = before.job_iteration.index + 1


def is_other_job(before: ServiceSpec, after: ServiceSpec) -> bool:
    """Whether a job without a schedule gets other containers, so that a deploy runs it again."""
    return is_job(after) and not after.HasField("schedule") and is_replacing(before, after)


def spec_before_update(service: Service) -> ServiceSpec | None:
    """The spec that a rollback restores; None if it is not known.

    Later changes that replaced no task, such as a number of replicas, are not the update: the spec before them has the
    same faulty tasks. A number of replicas that was set during the update is kept. Releases that were never admitted
    are passed over, and so are those of updates that did not finish either.
    """
    if service.HasField("canary"):
        return service.canary.stable
    held = oldest_held(service)
    is_held = held is not None and is_replacing(held.spec, service.spec) and _is_usable(service, held)
    updated_to = service.spec
    for revision in service.history:
        is_usable = revision == held if is_held else _is_usable(service, revision)
        if is_usable and is_replacing(revision.spec, service.spec):
            restored = copy_of(revision.spec)
            if restored.HasField("replicated") and updated_to.replicated != service.spec.replicated:
                restored.replicated.CopyFrom(service.spec.replicated)
            return restored
        updated_to = revision.spec
    return last_usable_spec(service)


def last_usable_spec(service: Service) -> ServiceSpec | None:
    """Return the previous spec, passing over those that were never admitted or never worked; None if none is left."""
    if not service.HasField("previous_spec"):
        return None
    earlier = service.history or [SpecRevision(spec=service.previous_spec)]
    return next((revision.spec for revision in earlier if _is_usable(service, revision)), None)


def _is_usable(service: Service, revision: SpecRevision) -> bool:
    if never_worked(service, revision.version.index):
        return False
    return is_admitted(service, revision.spec) or not is_replacing(revision.spec, service.spec)


def was_rolled_back(service: Service, since_version: int) -> bool:
    """Whether a rollback has changed the service's spec after this version of the state."""
    return service.update_status.state in ROLLING_BACK and service.spec_version.index > since_version
