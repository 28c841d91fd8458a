"""The names that modules, enum values and fields have in release 0.1, so that programs written for it keep working.

Type checkers do not see them, which keeps them out of new code.
"""

import re
import sys
from functools import reduce
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

#: Each former module of swarm_api, and those that have its names now.
_MOVED = {
    "access": ("client.access",),
    "affinities": ("spec.affinities",),
    "backing_up": ("client.streams",),
    "backup_file": ("security.backup_file",),
    "channel": ("client.channel",),
    "constraints": ("spec.constraints",),
    "converging": ("client.convergence",),
    "crontab": ("spec.crontab",),
    "differences": ("spec.field_diff",),
    "eras": ("epochs",),
    "errors": ("client.errors",),
    "essence": ("spec.task_template",),
    "identity": ("files.atomic_file", "security.identity"),
    "join_token": ("security.join_token",),
    "nouns": ("client.resources",),
    "patterns": ("spec.patterns",),
    "privileges": ("spec.privileges",),
    "reach": ("client.probe",),
    "reissue": ("security.reissue_proof",),
    "templates": ("spec.templates",),
    "validation": ("spec.validation",),
    "validation_container": ("spec.validation_container",),
    "validation_job": ("spec.validation_job",),
    "validation_network": ("spec.validation_network",),
    "validation_words": ("spec.validation_common",),
    "watching": ("client.watch",),
    "wellformed": ("spec.message_checks",),
}
#: By former module: former and present name.
_RENAMED = {
    "converging": {"Convergences": "ConvergenceWaiter"},
    "eras": {"era_of": "epoch_of", "next_era": "next_epoch"},
    "errors": {"JobFailedError": "TasksFailedError"},
    "essence": {"essence": "container_fields", "with_essence_of": "merge_container_fields"},
    "reach": {
        "SERVER_NAME": "MANAGER_SERVER_NAME",
        "Diagnosis": "ProbeResult",
        "Finding": "ProbeOutcome",
        "diagnose": "probe",
    },
    "watching": {"AnyObject": "Stored", "PATIENCE_S": "TIMEOUT_S"},
}
#: The enums of 0.1, whose values had no prefix, each with the numbers of the values that differed in more than that.
_ENUMS: dict[str, dict[str, int]] = {
    "ContainerSpec.PullPolicy": {},
    "CronSchedule.Concurrency": {"REPLACE_RUNNING": 2},
    "EndpointSpec.ResolutionMode": {},
    "Mount.Type": {},
    "NodeAvailability": {},
    "NodeRole": {},
    "NodeState": {"READY_STATE": 2},
    "ObjectKind": {"NO_KIND": 0},
    "Placement.Strategy": {"CLUSTER_DEFAULT": 0},
    "PortConfig.Protocol": {},
    "PortConfig.PublishMode": {},
    "Reachability": {"REACHABILITY_UNKNOWN": 0},
    "RestartPolicy.Condition": {},
    "ScheduledRun.Outcome": {"UNDER_WAY": 0, "FAILED_RUN": 2},
    "ServiceDependency.Condition": {},
    "StackChange.Action": {},
    "TaskSpec.OnDisconnect": {},
    "TaskState": {},
    "UpdateConfig.FailureAction": {"PAUSE_UPDATE": 0},
    "UpdateConfig.Order": {},
    "UpdateServiceRequest.Command": {},
    "UpdateStatus.State": {},
    "WatchEvent.Action": {"REMOVE_OBJECT": 2},
}
_WITH_ERA = ("RecoverResponse", "Restoration", "RestoreResponse")
_PRIVILEGED = 1  # PRIVILEGE_POLICY_PRIVILEGED; this module is imported before the generated ones


class MovedModules:
    """Finds and loads the former modules. It is last in `sys.meta_path`, so it never hides a real one."""

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        """Claim the name if it is a former module's."""
        package, _, module = name.partition(".")
        return ModuleSpec(name, self) if package == "swarm_api" and module in _MOVED else None  # type: ignore[arg-type]

    def create_module(self, _spec: ModuleSpec) -> None:
        """Let Python make an ordinary module."""

    def exec_module(self, module: ModuleType) -> None:
        """Fill it with the public names of its successors."""
        former, names = module.__name__.partition(".")[2], vars(module)
        for successor in _MOVED[former]:
            present = vars(import_module(f"swarm_api.{successor}"))
            names.update({name: value for name, value in present.items() if not name.startswith("_")})
        names.update({old: names[new] for old, new in _RENAMED.get(former, {}).items()})


def add_former_names(module_name: str) -> None:
    """Add the names of 0.1 to a generated module, which calls this in its last line (scripts/gen_proto.py)."""
    module = sys.modules[module_name]
    for path, irregular in _ENUMS.items():
        *message, name = path.split(".")
        if hasattr(module, path.partition(".")[0]):
            _add_enum_values(reduce(getattr, message, module), name, irregular)
    for name in vars(module).keys() & _WITH_ERA:
        getattr(module, name).era = property(lambda message: message.epoch)
    if hasattr(module, "ClusterSpec"):
        _add_allow_privileged(module.ClusterSpec)


def _add_enum_values(scope: Any, enum_name: str, irregular: dict[str, int]) -> None:
    enum = getattr(scope, enum_name)
    prefix = re.sub(r"\B(?=[A-Z])", "_", enum_name).upper() + "_"
    regular = {name.removeprefix(prefix): number for name, number in enum.items() if number not in irregular.values()}
    for name, number in (regular | irregular).items():
        setattr(enum, name, number)
        setattr(scope, name, number)


def _add_allow_privileged(cluster_spec: Any) -> None:
    set_field = cluster_spec.__setattr__

    def set_attribute(spec: Any, name: str, value: Any) -> None:  # messages never call the setter of a property
        if name != "allow_privileged":
            set_field(spec, name, value)
        elif bool(value) != spec.allow_privileged:  # False must not lift the policy `restricted`
            spec.policy = _PRIVILEGED if value else 0
            spec.ClearField("bind_roots")

    cluster_spec.allow_privileged = property(lambda spec: spec.policy == _PRIVILEGED)
    cluster_spec.__setattr__ = set_attribute
