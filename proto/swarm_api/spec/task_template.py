"""The fields of a task's spec that its container depends on: a change to them replaces running tasks."""

from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import without_inherited

#: Fields that no container depends on: they say where tasks run, and when they are replaced.
_MANAGEMENT_FIELDS = ("restart", "placement", "on_disconnect")


def container_fields(spec: TaskSpec) -> TaskSpec:
    """A copy with only the fields that the container depends on."""
    kept = without_inherited(spec)
    for name in _MANAGEMENT_FIELDS:
        kept.ClearField(name)  # type: ignore[arg-type]  # they are fields of a TaskSpec
    return kept


def merge_container_fields(spec: TaskSpec, other: TaskSpec) -> TaskSpec:
    """A copy with the container-relevant fields of `other`."""
    merged = container_fields(other)
    management = TaskSpec()
    management.CopyFrom(spec)
    for field in TaskSpec.DESCRIPTOR.fields:
        if field.name not in _MANAGEMENT_FIELDS:
            management.ClearField(field.name)  # type: ignore[arg-type]  # they are fields of a TaskSpec
    merged.MergeFrom(management)
    return merged
