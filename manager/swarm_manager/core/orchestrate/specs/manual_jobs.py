"""Manual jobs: a request describes one as a service without replicas, and it is stored as a job without times.

Every release accepts that description, so one request serves before and after the upgrade is finalized.
"""

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_scaled_to_zero
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def with_manual_jobs(view: View, request: DeployStackRequest) -> DeployStackRequest:
    """Return the deploy with its manual jobs as they are stored. It runs none, even if it recreates all services."""
    names = {spec.annotations.name for spec in request.services if _is_manual(view, request, spec)}
    if not names:
        return request
    changed = copy_of(request)
    for spec in changed.services:
        if spec.annotations.name in names:
            spec.CopyFrom(_as_manual_job(spec))
    changed.recreate[:] = [name for name in request.recreate if name not in names]
    return changed


def staying_manual(present: ServiceSpec, earlier: ServiceSpec) -> ServiceSpec:
    """Return an earlier spec as a manual job, if it is the description of the one that the service is now."""
    return _as_manual_job(earlier) if present.schedule.manual and is_scaled_to_zero(earlier) else earlier


def may_change_mode(view: View, service: Service, spec: ServiceSpec) -> bool:
    """Return whether the service becomes a manual job or ceases to be one, and has no task of its present mode."""
    return (spec.schedule.manual or service.spec.schedule.manual) and not view.tasks_of_service(service.id)


def _is_manual(view: View, request: DeployStackRequest, spec: ServiceSpec) -> bool:
    if not is_scaled_to_zero(spec):
        return spec.schedule.manual
    name = spec.annotations.name
    existing = view.named(SERVICE, name) or Service()
    if existing.spec.schedule.manual:  # neither an old revision nor an old client says that it is one
        return True
    if name not in request.manual_jobs or cluster_version(view.cluster) < Release(0, 8):
        return False
    return existing.spec.HasField("replicated_job") or not view.tasks_of_service(existing.id)


def _as_manual_job(spec: ServiceSpec) -> ServiceSpec:
    job = copy_of(spec)
    job.replicated_job.total_completions = 1
    job.replicated_job.max_concurrent = 1
    job.schedule.manual = True
    job.ClearField("update")
    job.ClearField("rollback")
    return job
