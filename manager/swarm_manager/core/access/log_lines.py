"""Who gets the last lines that a failed task has printed: only those who may read its log."""

from collections.abc import Iterator
from typing import TypeVar

from google.protobuf.message import Message
from swarm_api.objects_pb2 import Task
from swarm_api.spec.values import VALUE_FIELDS, fields_towards_values, messages_in

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.state.objects import copy_of

M = TypeVar("M", bound=Message)


def without_closed_logs(allowed: Grants, answer: M) -> M:
    """Return the answer without the log lines that these permissions do not give. The original is not changed."""
    if not fields_towards_values(answer.DESCRIPTOR) or allowed.may_all("get", "log"):
        return answer
    if next(_with_closed_lines(allowed, answer), None) is None:
        return answer
    shown = copy_of(answer)
    for task in _with_closed_lines(allowed, shown):
        task.status.container.ClearField("last_output")
    return shown


def _with_closed_lines(allowed: Grants, message: Message) -> Iterator[Task]:
    if isinstance(message, Task):
        if message.status.container.last_output and not allowed.may("get", "log", permission_name(message)):
            yield message
        return
    leading = fields_towards_values(message.DESCRIPTOR)  # a task has values, so these lead to every task
    for field, value in message.ListFields():
        if field in leading and field not in VALUE_FIELDS:
            for part in messages_in(field, value):
                yield from _with_closed_lines(allowed, part)
