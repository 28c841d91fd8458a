"""Start order: tasks wait until the services that theirs depends on are ready.

No task of a release starts before it is *admitted*: its own dependencies (`own_dependencies`) have succeeded once.

After that the order holds for an update, and for tasks that come after none was left.  While other tasks of the service
run, replacements of failed or lost ones do not wait: a dependency that is down for a moment must not keep them from
starting.  Nor must a later deploy that failed, so they take any version of a dependency, and need no one-shot again.

A task on a node that is down counts for neither rule, and one that may have ended unnoticed is asked (`roll_call`).
"""

from collections.abc import Iterator

from swarm_api.objects_pb2 import Service, Task
from swarm_api.types_pb2 import (
    TASK_STATE_SHUTDOWN,
)

from swarm_manager.core.orchestrate.dependencies.blocker import Blocker, sentence_of
from swarm_manager.core.orchestrate.dependencies.conditions import (
    is_active,
    unmet_conditions,
)
from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back, with_new_releases
from swarm_manager.core.orchestrate.slots.roll_call import RollCall
from swarm_manager.core.releases import (
    held_revisions,
    release_of,
    release_of_task,
    waiting_entry,
)
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View


class StartOrder:
    """Decides for the unassigned tasks of one plan, once for all that are alike."""

    def __init__(self, txn: PlanningTransaction) -> None:
        self._txn = txn
        self._reasons: dict[tuple[str, int, bool], str] = {}

    def reason(self, task: Task) -> str:
        """Return what the task waits for, as a sentence; empty if it may start."""
        key = (task.service_id, task.spec_version.index, _is_replacement(self._txn, task))
        if key not in self._reasons:
            service = self._txn.services.get(task.service_id)
            self._reasons[key] = "" if service is None else _why_task_waits(self._txn, service, task)
        return self._reasons[key]


def _why_task_waits(txn: PlanningTransaction, service: Service, task: Task) -> str:
    if not service.spec.depends_on and not service.rollout.waiting:
        return ""
    service = with_new_releases(txn, service)
    release = release_of_task(task)
    if release != release_of(service.spec) and waiting_entry(service, release) is not None:
        return "Waits to be replaced, because the dependencies of its version never succeeded."
    return sentence_of(next(_start_blockers(txn, service, task), None))


def _start_blockers(txn: PlanningTransaction, service: Service, task: Task) -> Iterator[Blocker]:
    dependencies, release = service.spec.depends_on, release_of_task(task)
    finds_any = RollCall(txn, service.id).finds_any
    if waiting_entry(service, release) is not None:
        yield from taken_back(txn, service)
        yield from unmet_conditions(txn, dependencies, finds_any)
        return
    if finds_any([other for other in txn.tasks_of_service(service.id).values() if is_active(txn, other)]):
        return
    held = held_revisions(service).get(release)
    carries_on = service.spec.HasField("schedule") or _is_replacement(txn, task)
    if held is None and not carries_on:
        yield from unmet_conditions(txn, dependencies, finds_any)
        return
    own = dependencies if held is None else held.spec.depends_on
    lasting = (need for need in dependencies if need in own and need.condition != need.CONDITION_COMPLETED)
    yield from unmet_conditions(txn, lasting, finds_any, any_version=True)


def _is_replacement(view: View, task: Task) -> bool:
    """Say whether the task carries on for another. After a stop, that of a global service only follows one."""
    if task.slot or not task.replaces:
        return bool(task.replaces)
    previous = view.tasks.get(task.replaces)
    return previous is not None and previous.status.state != TASK_STATE_SHUTDOWN
