"""The fields of a task's spec that its container depends on: a change to them replaces running tasks."""

from swarm_api.naming import VERSION_SEPARATOR
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import without_inherited

#: Fields that no container depends on: they say where tasks run, and when they are replaced.
_MANAGEMENT_FIELDS = ("restart", "placement", "on_disconnect")


def container_fields(spec: TaskSpec) -> TaskSpec:
    """A copy with only the fields that the container depends on."""
    kept = _without_management(spec)
    for mount in kept.container.mounts:
        mount.ClearField("per_replica")
    # An update renames the old secret or config to NAME@VERSION. With the same id and target it is the same file.
    for secret in kept.container.secrets:
        if secret.secret_id and secret.target.name:
            secret.secret_name = secret.secret_name.partition(VERSION_SEPARATOR)[0]
    for config in kept.container.configs:
        if config.config_id and config.target.name:
            config.config_name = config.config_name.partition(VERSION_SEPARATOR)[0]
    return kept


def _without_management(spec: TaskSpec) -> TaskSpec:
    kept = without_inherited(spec)
    for name in _MANAGEMENT_FIELDS:
        kept.ClearField(name)  # type: ignore[arg-type]  # they are fields of a TaskSpec
    if stops_on_disconnect(spec):  # the node acts on this value, and knows only the spec that the task began with
        kept.on_disconnect = spec.on_disconnect
    return kept


def merge_container_fields(spec: TaskSpec, other: TaskSpec) -> TaskSpec:
    """A copy with the container-relevant fields of `other`."""
    merged = _without_management(other)
    management = TaskSpec()
    management.CopyFrom(spec)
    for field in TaskSpec.DESCRIPTOR.fields:
        if field.name not in _MANAGEMENT_FIELDS:
            management.ClearField(field.name)  # type: ignore[arg-type]  # they are fields of a TaskSpec
    if stops_on_disconnect(spec) or stops_on_disconnect(other):
        management.on_disconnect = other.on_disconnect
    merged.MergeFrom(management)
    return merged
