"""Validation of jobs and their schedules."""

import re
from collections.abc import Iterator

from swarm_api.defaults import MAX_REPLICAS
from swarm_api.spec.crontab import CrontabError, parse_crontab
from swarm_api.spec.modes import is_job
from swarm_api.spec.validation_common import duration_problems
from swarm_api.specs_pb2 import CronSchedule, ServiceSpec

_MAX_HISTORY = 100
_ZONE = re.compile(r"[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*")


def job_problems(spec: ServiceSpec) -> Iterator[str]:
    """One sentence for each problem; none for a service that is not a job and has no schedule."""
    if spec.HasField("replicated_job"):
        total, at_once = spec.replicated_job.total_completions, spec.replicated_job.max_concurrent
        if not 1 <= total <= MAX_REPLICAS:
            yield f"replicated_job.total_completions is {total}; a job completes from 1 to {MAX_REPLICAS} times."
        if at_once > MAX_REPLICAS:
            yield f"replicated_job.max_concurrent is {at_once}; at most {MAX_REPLICAS} are allowed, and 0 means all."
    for name in ("update", "rollback"):
        if is_job(spec) and spec.HasField(name):
            yield f"The {name} settings have no effect on a job, whose tasks run to completion; remove them."
    if is_job(spec) and spec.max_unavailable:
        yield "max_unavailable has no effect on a job, whose tasks run to completion; remove it."
    if spec.HasField("schedule"):
        if not is_job(spec):
            yield "A schedule needs the mode replicated-job or global-job."
        yield from _schedule(spec.schedule, spec.HasField("global_job"))


def _expression(expression: str) -> Iterator[str]:
    try:
        parse_crontab(expression)
    except CrontabError as error:
        yield f"schedule.expression: {error}"


def _schedule(schedule: CronSchedule, is_global: bool) -> Iterator[str]:
    if not schedule.manual:
        yield from _expression(schedule.expression)
    elif schedule.expression or schedule.suspended:
        yield "A manual job has no times that could be named or suspended; give it a schedule in place of `manual`."
    if schedule.time_zone and not _ZONE.fullmatch(schedule.time_zone):
        yield f"schedule.time_zone is {schedule.time_zone!r}; it is a name such as Europe/Berlin, or empty for UTC."
    yield from duration_problems("schedule", starting_deadline=schedule.starting_deadline)
    if schedule.history_limit > _MAX_HISTORY:
        yield f"schedule.history_limit is {schedule.history_limit}; at most {_MAX_HISTORY} runs are kept."
    if is_global and schedule.concurrency == CronSchedule.CONCURRENCY_ALLOW:
        yield "schedule.concurrency cannot be allow for a global job, which has one task a node; use forbid or replace."
