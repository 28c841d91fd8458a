"""The runs of a container that has served several tasks, one after the other.

The engine has one log and one state for all of them. So each handover notes how the run before it has ended, and where
its part of the log ends. No start time could tell that: the engine may note a start after the first lines.
"""

from collections.abc import Sequence
from dataclasses import dataclass

#: The logs of still earlier tasks are only read from what was kept of them.
_MAX_ENDED_RUNS = 16


@dataclass(frozen=True, slots=True)
class Period:
    """A task's part of its container's log, in nanoseconds since 1970. An end that is 0 is open."""

    since_ns: int = 0
    until_ns: int = 0


@dataclass(frozen=True, slots=True)
class EndedRun:
    """A task that has handed its container on. If it never started it, the container's state is an earlier run's."""

    task_id: str
    since_ns: int
    until_ns: int
    started_at: str  # as the engine writes it
    finished_at: str
    exit_code: int


def period_of(task_id: str, runs: Sequence[EndedRun]) -> Period:
    """Return the part of the log that belongs to one of these runs, or else to the task that has the container."""
    for run in runs:
        if run.task_id == task_id:
            return Period(run.since_ns, run.until_ns)
    return Period(since_ns=runs[-1].until_ns) if runs else Period()


def with_run(runs: Sequence[EndedRun], ended: EndedRun) -> list[EndedRun]:
    """Add a run, unless a handover that broke off has done so."""
    if runs and runs[-1].task_id == ended.task_id:
        return list(runs)
    return [*runs, ended][-_MAX_ENDED_RUNS:]


def awaits_start(task_id: str, started_at: str, runs: Sequence[EndedRun]) -> bool:
    """Say whether the container's latest start was for another task than this one, which has it now."""
    return bool(runs) and runs[-1].task_id != task_id and runs[-1].started_at == started_at
