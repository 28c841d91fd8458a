"""What only the manager knows about a task's state, for listings."""

from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING

from swarm_manager.core.data.takeover import set_aside_note
from swarm_manager.core.orchestrate.readiness.proofs import missing_proof
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.objects import awaits_proof, copy_of
from swarm_manager.core.state.snapshot import View


def with_note(view: View, task: Task) -> Task:
    """Return the task with a message that says why it does not serve; the task itself if its node says all."""
    if not (note := _note(view, task)):
        return task
    noted = copy_of(task)
    noted.status.message = note
    return noted


def _note(view: View, task: Task) -> str:
    if task.set_aside:
        return set_aside_note(task)
    if task.status.state == TASK_STATE_READY and outgoing_task(view, task) is not None:
        return "waits for its turn, while the old task runs on"
    if not awaits_proof(task):
        return ""
    if task.status.state == TASK_STATE_RUNNING:
        return missing_proof(task)
    return "did not listen in time" if task.proof.HasField("overdue_at") else ""
