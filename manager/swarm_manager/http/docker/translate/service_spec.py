"""The `ServiceSpec` and `TaskSpec` of Swarm mode."""

from copy import deepcopy

from swarm_api.defaults import ENGINE_NETWORKS, RESTART_DELAY_S, STOP_GRACE_PERIOD_S, UPDATE_MONITOR_S
from swarm_api.ids import hex_id
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import NetworkAttachmentConfig, Resources

from swarm_manager.core.orchestrate.specs.spec_changes import is_other_job
from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import UINT32_MAX, Fields, Json
from swarm_manager.http.docker.translate.service_container import CONTAINER_SPEC
from swarm_manager.http.docker.translate.tables import (
    NAME_AND_LABELS,
    Child,
    Children,
    Custom,
    Group,
    Nanoseconds,
    Table,
    Value,
    Word,
    harmless,
    read,
)

_MODES = {"Replicated": "replicated", "Global": "global", "ReplicatedJob": "replicated_job", "GlobalJob": "global_job"}
_ENGINE_NETWORKS = {hex_id(name): name for name in ENGINE_NETWORKS}


def _show_generic(resources: Resources) -> list[Json] | None:
    counts = sorted(resources.generic.items())
    return [{"DiscreteResourceSpec": {"Kind": kind, "Value": count}} for kind, count in counts] or None


def _read_generic(fields: Fields, name: str, resources: Resources) -> None:
    resources.generic.clear()
    for item in fields.children(name):
        if (counted := item.child("DiscreteResourceSpec")).data:
            resources.generic[counted.text("Kind")] += counted.integer("Value", 0, UINT32_MAX)


def _read_network(fields: Fields, name: str, attachment: NetworkAttachmentConfig) -> None:
    attachment.target = _ENGINE_NETWORKS.get(fields.text(name), fields.text(name))


def _show_mode(spec: ServiceSpec) -> Json:
    match spec.WhichOneof("mode"):
        case "global":
            return {"Global": {}}
        case "global_job":
            return {"GlobalJob": {}}
        case "replicated_job":
            job = spec.replicated_job
            total = job.total_completions
            return {"ReplicatedJob": {"MaxConcurrent": job.max_concurrent or total, "TotalCompletions": total}}
    return {"Replicated": {"Replicas": spec.replicated.replicas}}


def _read_mode(fields: Fields, name: str, spec: ServiceSpec) -> None:
    modes = fields.child(name)
    mode, *others = [mode for mode in _MODES if modes.has(mode)] or ["Replicated"]
    if others:
        raise BadRequestError(f"A service has one mode, not both {mode} and {others[0]}")
    numbers = modes.child(mode)
    getattr(spec, _MODES[mode]).SetInParent()
    if mode == "Replicated":
        unnamed = spec.replicated.replicas if spec.HasField("autoscale") else 0
        spec.replicated.replicas = _count(numbers, "Replicas", unnamed or 1)
        if spec.replicated.replicas:
            spec.replicated.stopped_replicas = 0
    elif mode == "ReplicatedJob":
        at_once = _count(numbers, "MaxConcurrent", 1)
        total = _count(numbers, "TotalCompletions", at_once)
        if modes.data != _show_mode(spec):
            spec.replicated_job.max_concurrent, spec.replicated_job.total_completions = at_once, total


def _count(fields: Fields, name: str, default: int) -> int:
    return fields.integer(name) if fields.has(name) else default


PLATFORM: Table = {"Architecture": Value("architecture"), "OS": Value("os")}
RESOURCES: Table = {
    "NanoCPUs": Value("nano_cpus"),
    "MemoryBytes": Value("memory_bytes"),
    "Pids": Value("pids"),
    "GenericResources": Custom(_show_generic, _read_generic),
}
_RESTART_POLICY: Table = {
    "Condition": Word("condition"),
    "Delay": Nanoseconds("delay", RESTART_DELAY_S),
    "MaxAttempts": Value("max_attempts", always=True),
    "Window": Nanoseconds("window", unset_s=None),
}
_PLACEMENT: Table = {
    "Constraints": Value("constraints"),
    "Preferences": Children("preferences", {"Spread": Group({"SpreadDescriptor": Value("descriptor")})}),
    "MaxReplicas": Value("max_replicas"),
    "Platforms": Children("platforms", PLATFORM),
}
_NETWORKS = Children(
    "networks", {"Target": Custom(Value("target").show, _read_network), "Aliases": Value("aliases")}, key=("target",)
)
_REQUIREMENTS: Table = {"Limits": Child("limits", RESOURCES), "Reservations": Child("reservations", RESOURCES)}
TASK_SPEC: Table = {
    "ContainerSpec": Child("container", CONTAINER_SPEC, always=True),
    "Resources": Child("resources", _REQUIREMENTS, always=True),
    "RestartPolicy": Child("restart", _RESTART_POLICY),
    "Placement": Child("placement", _PLACEMENT, always=True),
    "Networks": _NETWORKS,
    "LogDriver": Child("log_driver", {"Name": Value("name"), "Options": Value("options")}),
    "ForceUpdate": Value("force_update", always=True),
    "Runtime": Custom(lambda _: "container", harmless("container").read),
}
_UPDATE: Table = {
    "Parallelism": Value("parallelism", always=True),
    "Delay": Nanoseconds("delay"),
    "FailureAction": Word("failure_action"),
    "Monitor": Nanoseconds("monitor"),
    "MaxFailureRatio": Value("max_failure_ratio", always=True),
    "Order": Word("order"),
}
PORT: Table = {
    "Name": Value("name"),
    "Protocol": Word("protocol"),
    "TargetPort": Value("target_port"),
    "PublishedPort": Value("published_port"),
    "PublishMode": Word("publish_mode"),
}
ENDPOINT_SPEC: Table = {
    "Mode": Word("mode"),
    "Ports": Children("ports", PORT, key=("protocol", "published_port", "target_port", "publish_mode")),
}
SERVICE_SPEC: Table = {
    **NAME_AND_LABELS,
    "TaskTemplate": Child("task", TASK_SPEC, always=True),
    "Mode": Custom(_show_mode, _read_mode),
    "UpdateConfig": Child("update", _UPDATE, counts_empty=True),
    "RollbackConfig": Child("rollback", _UPDATE, counts_empty=True),
    "EndpointSpec": Child("endpoint", ENDPOINT_SPEC, always=True),
}


def read_service_spec(body: Fields, before: ServiceSpec | None = None) -> ServiceSpec:
    """Return the spec of a request. What Docker cannot express stays as it was `before`."""
    old = before or ServiceSpec()
    spec = deepcopy(old)
    read(SERVICE_SPEC, body, spec)
    if spec.task.networks or (before and body.child("TaskTemplate").has("Networks")):
        body.ignore("Networks")
    else:  # their place before API 1.25
        spec.task.networks.extend(before.task.networks if before else ())
        _NETWORKS.read(body, "Networks", spec.task)
    configs = ("UpdateConfig", spec.update, old.update), ("RollbackConfig", spec.rollback, old.rollback)
    for name, config, old_config in configs:
        is_named = bool(body.child(name).text("FailureAction"))
        # Clients send back the "pause" that they were shown for the default.
        was_default = before is not None and not (old_config.failure_action or old_config.only_pauses)
        only_pauses = is_named and config.failure_action == config.FAILURE_ACTION_PAUSE and not was_default
        if only_pauses != config.only_pauses:  # any assignment would create the section
            config.only_pauses = only_pauses
            config.parallelism = config.parallelism if body.has(name) else 1
        if config.ByteSize() and not body.has(name):  # only our own fields are left, and 0 would mean all at once
            config.parallelism = 1
    restart = body.child("TaskTemplate").child("RestartPolicy")
    if before is None and restart.has("Delay"):  # only in an update can it be the default that the client was shown
        spec.task.restart.delay.FromNanoseconds(restart.integer("Delay"))
    if before is not None:
        spec.annotations.name = spec.annotations.name or before.annotations.name
        if is_other_job(before, spec):  # in Swarm mode, an update runs a job again
            spec.task.force_update = max(spec.task.force_update, before.task.force_update + 1)
    return spec


def with_defaults(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with the values that apply where it has none."""
    full = deepcopy(spec)
    if not full.task.container.HasField("stop_grace_period"):
        full.task.container.stop_grace_period.FromSeconds(int(STOP_GRACE_PERIOD_S))
    if not full.task.restart.HasField("delay"):
        full.task.restart.delay.FromSeconds(int(RESTART_DELAY_S))
    if not full.HasField("update"):
        full.update.parallelism = 1
    if not full.HasField("rollback"):
        full.rollback.parallelism = 1
    for config in (full.update, full.rollback):
        if not config.HasField("monitor"):
            config.monitor.FromSeconds(int(UPDATE_MONITOR_S))
    return full
