"""Times as people are shown them: those of the cluster clock in objects become those of the wall clock.

The two differ only after a wall clock was set (docs/internals/design.md#cluster-clock).
"""

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_manager.core.state.times import ns

#: The fields with times of the cluster clock.  All other times are those of a wall clock, such as a certificate's end.
CLUSTER_TIMES = frozenset(
    {
        "Autoscaled.at",
        "Cluster.services_of_0_4_until",
        "Cluster.services_of_0_7_until",
        "ClusterRow.stale_since",
        "EngineSilence.since",
        "FollowAttempt.ended_at",
        "FollowAttempt.started_at",
        "FollowFault.since",
        "Meta.created_at",
        "Meta.updated_at",
        "Network.unused_since",
        "NewerWriter.noted_at",
        "Node.replaceable_until",
        "NodeReboot.booting_since",
        "NodeStatus.expected_by",
        "NodeStatus.since",
        "Problem.since",
        "Proof.overdue_at",
        "Proof.proven_at",
        "Restoration.nodes_due",
        "Restoration.restored_at",
        "Retiring.asked_at",
        "ScheduledRun.ended_at",
        "ScheduledRun.started_at",
        "Service.rebalance_asked_at",
        "Service.restart_asked_at",
        "SpecRevision.replaced_at",
        "StackRevision.created_at",
        "StateSince.since",
        "Task.start_after",
        "TaskRow.since",
        "TaskStatus.exited_at",
        "TaskStatus.readiness_changed_at",
        "TaskStatus.running_since",
        "TaskStatus.timestamp",
        "UpdateStatus.answers_failed_at",
        "UpdateStatus.completed_at",
        "UpdateStatus.in_doubt_until",
        "UpdateStatus.resumed_at",
        "UpdateStatus.started_at",
        "WatchMessage.at",
    }
)


def show(message: Message, wall_ahead_ns: int) -> None:
    """Change the message's times of the cluster clock to those of a wall clock that is so far ahead."""
    for field in _fields_with_times(message.DESCRIPTOR):
        for value in _values(message, field):
            if isinstance(value, Timestamp):
                value.FromNanoseconds(ns(value) + wall_ahead_ns)
            else:
                show(value, wall_ahead_ns)


@cache
def _fields_with_times(kind: Descriptor) -> tuple[FieldDescriptor, ...]:
    """The fields that are such times, or hold messages with them."""
    return tuple(field for field in kind.fields if field.message_type and _has_times(field, frozenset()))


def _has_times(field: FieldDescriptor, seen: frozenset[str]) -> bool:
    kind, owner = field.message_type, field.containing_type
    if kind is Timestamp.DESCRIPTOR and owner is not None:
        return f"{owner.name}.{field.name}" in CLUSTER_TIMES
    if kind is None or kind.full_name in seen:
        return False
    return any(_has_times(inner, seen | {kind.full_name}) for inner in kind.fields)


def _values(message: Message, field: FieldDescriptor) -> Iterator[Any]:
    value = getattr(message, field.name)
    if not field.is_repeated:
        return iter((value,) if message.HasField(field.name) else ())
    return iter(value.values() if isinstance(value, Mapping) else value)
