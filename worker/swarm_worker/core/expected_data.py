"""Never empty in silence: a task starts only with the very volumes and folders that the manager has recorded.

Theory of operation
    The engine makes a missing volume without a word.  So the node looks at the data before it creates a container,
    and again as the last thing before it starts it.  No answer is kept for later.

    Whatever differs from `Task.data` is reported, and the task waits.  The manager then either records what was found
    and sends the task again, or takes the task back (its `orchestrate/volumes/found_data.py`).  A new volume differs,
    too, so nothing is ever written to a copy that the cluster does not know.
"""

from swarm_api.spec.written_data import describe_data

from swarm_worker.core.effects import Identify
from swarm_worker.core.events import Step
from swarm_worker.core.record import TaskRecord


def check_data(record: TaskRecord) -> bool:
    """Say whether the container may be created or started now; if not, ask for a look or report the difference."""
    if not record.task.data:
        return True
    if record.unexpected_data:
        return False
    if record.found_data is None:
        record.current_step = Step.IDENTIFY
        record.pending_effects.append(Identify(record.task.id, tuple(record.task.data)))
        return False
    recorded = {(data.name, data.id) for data in record.task.data if data.id and not data.is_new}
    to_make = {(data.name, "") for data in record.task.data if data.is_new and record.container is None}
    record.unexpected_data = tuple(data for data in record.found_data if (data.name, data.id) not in recorded | to_make)
    if record.unexpected_data:
        record.message = wait_for_manager(record)
        record.report()
    return not record.unexpected_data


def wait_for_manager(record: TaskRecord) -> str:
    """Say which data the manager has yet to judge; empty if none."""
    return f"checking {describe_data(record.unexpected_data[0].name)}" if record.unexpected_data else ""
