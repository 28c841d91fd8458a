"""The record that a rollback, or an update of a secret or config, has left out the run of a one-shot or job.

The service then gets no task. It counts as done, or as failed if no run has succeeded in its place. That lasts until it
gets other containers, or a user asks for a run. Every run of a job has a number of its own, so there the record holds
for one number.
"""

from swarm_api.objects_pb2 import Service, SkippedRun
from swarm_api.spec.modes import is_job

from swarm_manager.core.releases import release_of


def skip_run(service: Service, *, failed: bool) -> None:
    """Record that the service's present run is left out."""
    skipped = SkippedRun(release=release_of(service.spec), job_iteration=service.job_iteration.index, failed=failed)
    service.skipped_run.CopyFrom(skipped)


def is_skipped(service: Service) -> bool:
    """Say whether the service's present run is left out."""
    if not service.HasField("skipped_run"):
        return False
    if is_job(service.spec):
        return service.skipped_run.job_iteration == service.job_iteration.index
    return service.skipped_run.release == release_of(service.spec)


def is_skipped_as_done(service: Service) -> bool:
    """Say whether the present run is left out, and counts as a success."""
    return is_skipped(service) and not service.skipped_run.failed


def is_skipped_as_failed(service: Service) -> bool:
    """Say whether the present run is left out, and counts as a failure."""
    return is_skipped(service) and service.skipped_run.failed
