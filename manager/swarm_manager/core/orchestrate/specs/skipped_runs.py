"""The record that a rollback has left out the run of a one-shot or job.

The service then has its earlier spec, gets no task and counts as done. That lasts until it gets other containers, or a
user asks for a run. Every run of a job has a number of its own, so there the record holds for one number.
"""

from swarm_api.objects_pb2 import Service, SkippedRun
from swarm_api.spec.modes import is_job

from swarm_manager.core.releases import release_of


def skip_run(service: Service) -> None:
    """Record that the service's present run is left out."""
    skipped = SkippedRun(release=release_of(service.spec), job_iteration=service.job_iteration.index)
    service.skipped_run.CopyFrom(skipped)


def is_skipped(service: Service) -> bool:
    """Say whether a rollback has left out the service's present run."""
    if not service.HasField("skipped_run"):
        return False
    if is_job(service.spec):
        return service.skipped_run.job_iteration == service.job_iteration.index
    return service.skipped_run.release == release_of(service.spec)
