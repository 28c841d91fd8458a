"""The answer to "did it work?". `judge.py` gives it, and `progress.py` words it."""

from enum import Enum, auto
from typing import NamedTuple

from swarm_api.control_pb2 import ServiceProgress

from swarm_manager.core.orchestrate.specs.spec_fates import Fate
from swarm_manager.core.orchestrate.verdicts.census import Census
from swarm_manager.core.orchestrate.verdicts.dead_ends import is_at_dead_end
from swarm_manager.core.orchestrate.verdicts.task_history import (
    has_died_soon,
    has_failures_in_update,
    has_never_worked,
    is_crashing,
)


class Cause(Enum):
    """Why a verdict is what it is."""

    CONVERGED = auto()  #: each slot has a task of the present spec that has run for a while, or has finished for good
    STOPPED = auto()
    REMOVED = auto()
    TASKS_PAUSED = auto()  #: it would have converged, but a user has frozen tasks

    UPDATING = auto()  #: whatever fails meanwhile, the update decides what follows from it
    TASKS_CHANGING = auto()  #: tasks start, restart, move or wait
    SETTLING = auto()
    JOB_RUNNING = auto()
    STOPPING = auto()
    FALLING_BACK = auto()  #: the update has failed, but a wait should end only when the earlier release serves
    DATA_SOUGHT = auto()  #: data are lost, but a node that has just joined may have them

    UPDATE_PAUSED = auto()  #: by a failure or by a user
    DEPENDENCY_TAKEN_BACK = auto()  #: the update has a blocker that only a user can end
    TASKS_FAILED = auto()  #: they are not tried again
    DATA_LOST = auto()
    WRONG_PORT = auto()  #: the tasks run, but do not listen where their traffic is sent
    RENAME_FAILED = auto()  #: a renamed service keeps crashing, and has no update that could pause

    # These answer only a question about one write.
    ROLLED_BACK = auto()
    REPLACED_AFTER_SUCCESS = auto()
    REPLACED_TOO_SOON = auto()
    FORGOTTEN = auto()  #: it is older than the service's history


_CAUSES_BY_STATE = {
    ServiceProgress.VERDICT_CONVERGED: (Cause.CONVERGED, Cause.REPLACED_AFTER_SUCCESS),
    ServiceProgress.VERDICT_STOPPED: (Cause.STOPPED,),
    ServiceProgress.VERDICT_REMOVED: (Cause.REMOVED,),
    ServiceProgress.VERDICT_PAUSED: (Cause.TASKS_PAUSED,),
    ServiceProgress.VERDICT_WAITING: (
        Cause.UPDATING,
        Cause.TASKS_CHANGING,
        Cause.SETTLING,
        Cause.JOB_RUNNING,
        Cause.STOPPING,
        Cause.FALLING_BACK,
        Cause.DATA_SOUGHT,
    ),
    ServiceProgress.VERDICT_UPDATE_PAUSED: (Cause.UPDATE_PAUSED, Cause.DEPENDENCY_TAKEN_BACK),
    ServiceProgress.VERDICT_FAILED: (Cause.TASKS_FAILED, Cause.DATA_LOST, Cause.WRONG_PORT, Cause.RENAME_FAILED),
    ServiceProgress.VERDICT_ROLLED_BACK: (Cause.ROLLED_BACK, Cause.REPLACED_TOO_SOON, Cause.FORGOTTEN),
}
STATE_OF_CAUSE = {cause: state for state, causes in _CAUSES_BY_STATE.items() for cause in causes}


class Verdict(NamedTuple):
    """How a service, or one write to it, has fared. What needs the history of its tasks is found out when asked."""

    cause: Cause
    cause_of_tasks: Cause  #: what the tasks are doing now; it differs for an earlier write and for a failed rename
    census: Census
    fate: Fate | None = None  #: how the spec of the write has ended, if that was recorded

    @property
    def state(self) -> ServiceProgress.Verdict.ValueType:
        """What clients receive. Exit codes follow from it."""
        return STATE_OF_CAUSE[self.cause]

    @property
    def has_converged(self) -> bool:
        """Whether its tasks are all there, even if a user has frozen some."""
        return self.state in (ServiceProgress.VERDICT_CONVERGED, ServiceProgress.VERDICT_PAUSED)

    @property
    def is_done(self) -> bool:
        """Whether it is as its spec asks, which may be stopped."""
        return self.has_converged or self.cause is Cause.STOPPED

    @property
    def has_failed(self) -> bool:
        """Whether the present spec has failed, also while its slots fall back. A user's pause is not a failure."""
        view, service = self.census.view, self.census.service
        if self.is_done:
            return False
        if self.state == ServiceProgress.VERDICT_FAILED or service.update_status.failed:
            return True
        return self.state == ServiceProgress.VERDICT_UPDATE_PAUSED and has_failures_in_update(view, service)

    @property
    def is_crashing(self) -> bool:
        """Whether the present release keeps crashing. It is tried again, so a wait for it goes on."""
        return is_crashing(self.census.view, self.census.service, self.census.now_ns)

    @property
    def has_died_soon(self) -> bool:
        """Whether the present release has failed within minutes, and is not tried again."""
        return self.cause is Cause.TASKS_FAILED and has_died_soon(self.census.view, self.census.service)

    @property
    def has_worked(self) -> bool:
        """Whether a rollback may return to the present release. In doubt it may."""
        return not has_never_worked(self.census.view, self.census.service, self.census.now_ns)

    def is_dead_end(self, since: int) -> bool:
        """Say whether the failures after this version of the state show that further waiting is of no use."""
        return is_at_dead_end(self.census.view, self.census.service, since)
