"""Runs of a job that a user asks for: whether one may begin, and which write has asked for the latest."""

from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import CronSchedule

from swarm_manager.core.orchestrate.specs.running_one_shots import is_at_work
from swarm_manager.core.state.snapshot import View


def is_busy_job(view: View, service: Service) -> bool:
    """Return whether the service is a job that runs, and has no schedule that allows or replaces an overlapping run.

    A task counts as soon as a node may start it. One that waits for a node or for its next try does not, nor does a
    lost one.
    """
    if not is_job(service.spec) or cluster_version(view.cluster) < Release(0, 8):
        return False
    if service.spec.schedule.concurrency != CronSchedule.CONCURRENCY_FORBID:
        return False
    tasks = view.tasks_of_service(service.id).values()
    return any(is_at_work(view, task) for task in tasks)


def was_run_since(job: Service, version: int) -> bool:
    """Return whether the write with this version, or a later one, has asked for the latest run of a manual job."""
    if not (job.spec.schedule.manual and job.job_iteration.index):
        return False
    recorded = (run.asked_version for run in job.schedule_status.runs if run.iteration == job.job_iteration.index)
    return next(recorded, job.meta.version.index) >= version
