"""A service of Docker Swarm as a compose service."""

import re

from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.naming import STACK_LABEL
from swarm_api.text.durations import go_duration

from swarm_cli.importing.survey import Json, Survey
from swarm_cli.importing.workload import (
    PROCESS,
    Fields,
    Replica,
    Table,
    Workload,
    add_mount,
    cpus,
    own_labels,
    put,
    stack_name,
    ulimits,
)

_SPEC = "TaskTemplate.ContainerSpec."


def _hosts(lines: list[str]) -> list[str]:
    return [f"{name}={line.split()[0]}" for line in lines for name in line.split()[1:]]


def _files(references: list[Json]) -> list[Json]:
    return [
        {
            "source": reference.get("SecretName") or reference["ConfigName"],
            "target": file["Name"],
            "uid": file.get("UID") or "0",
            "gid": file.get("GID") or "0",
            "mode": f"0{file['Mode']:o}",
        }
        for reference in references
        if (file := reference.get("File"))
    ]


def _preferences(preferences: list[Json]) -> list[Json]:
    return [{"spread": preference["Spread"]["SpreadDescriptor"]} for preference in preferences]


def _generic(resources: list[Json]) -> list[Json]:
    specs = (resource.get("DiscreteResourceSpec") or resource["NamedResourceSpec"] for resource in resources)
    return [{"discrete_resource_spec": {"kind": spec["Kind"], "value": spec["Value"]}} for spec in specs]


_CONTAINER: Table = {
    **PROCESS,
    "Command": "entrypoint",
    "Args": "command",
    "Dir": "working_dir",
    "Groups": "group_add",
    "Init": "init",
    "TTY": "tty",
    "ReadOnly": "read_only",
    "StopGracePeriod": ("stop_grace_period", go_duration),
    "Hosts": ("extra_hosts", _hosts),
    "DNSConfig.Nameservers": "dns",
    "DNSConfig.Search": "dns_search",
    "DNSConfig.Options": "dns_opt",
    "Secrets": ("secrets", _files),
    "Configs": ("configs", _files),
    "Sysctls": "sysctls",
    "CapabilityAdd": "cap_add",
    "CapabilityDrop": "cap_drop",
    "Ulimits": ("ulimits", ulimits),
    "OomScoreAdj": "oom_score_adj",
    "Privileges.NoNewPrivileges": ("security_opt", lambda _: ["no-new-privileges"]),
}
_TASK: Table = {
    "LogDriver.Name": "logging.driver",
    "LogDriver.Options": "logging.options",
    "Resources.Limits.NanoCPUs": ("deploy.resources.limits.cpus", cpus),
    "Resources.Limits.MemoryBytes": ("deploy.resources.limits.memory", str),
    "Resources.Limits.Pids": "deploy.resources.limits.pids",
    "Resources.Reservations.NanoCPUs": ("deploy.resources.reservations.cpus", cpus),
    "Resources.Reservations.MemoryBytes": ("deploy.resources.reservations.memory", str),
    "Resources.Reservations.GenericResources": ("deploy.resources.reservations.generic_resources", _generic),
    "RestartPolicy.Condition": "deploy.restart_policy.condition",
    "RestartPolicy.Delay": ("deploy.restart_policy.delay", go_duration),
    "RestartPolicy.MaxAttempts": "deploy.restart_policy.max_attempts",
    "RestartPolicy.Window": ("deploy.restart_policy.window", go_duration),
    "Placement.Preferences": ("deploy.placement.preferences", _preferences),
    "Placement.MaxReplicas": "deploy.placement.max_replicas_per_node",
}
_DEPLOY: Table = {"Labels": ("labels", own_labels), "EndpointSpec.Mode": "endpoint_mode"}
_UPDATE: Table = {
    "Parallelism": "parallelism",
    "Delay": ("delay", go_duration),
    "FailureAction": "failure_action",
    "Monitor": ("monitor", go_duration),
    "MaxFailureRatio": "max_failure_ratio",
    "Order": "order",
}
_DEFAULT_UPDATE = {"parallelism": 1, "failure_action": "pause", "monitor": "5s", "order": "stop-first"}
_PORT: Table = {
    "Name": "name",
    "TargetPort": "target",
    "PublishedPort": "published",
    "Protocol": "protocol",
    "PublishMode": "mode",
}
#: Swarm's bookkeeping, and what its client copies from the image.
_DERIVED = ("TaskTemplate.ForceUpdate", "TaskTemplate.Runtime", "TaskTemplate.Placement.Platforms")


def from_service(service: Json, survey: Survey) -> Workload:
    """Translate a service. One outside any stack becomes a stack of its own."""
    fields = Fields(service["Spec"])
    old_name = fields.take("Name")
    stack = (service["Spec"].get("Labels") or {}).get(STACK_LABEL) or old_name
    keys = fields.translate(_CONTAINER, _SPEC) | fields.translate(_TASK, "TaskTemplate.")
    workload = Workload(stack_name(stack), old_name.removeprefix(f"{stack}_"), keys, _replicas(service, survey))
    _add_deploy(workload, fields)
    if constraints := fields.take("TaskTemplate.Placement.Constraints"):
        put(keys, "deploy.placement.constraints", [_by_hostname(text, survey) for text in constraints])
    asked_ports = fields.take("EndpointSpec.Ports")
    if ports := service.get("Endpoint", {}).get("Ports") or asked_ports:  # with the numbers that Swarm chose
        keys["ports"] = [Fields(port).translate(_PORT) for port in ports]
    workload.note_database_ports()
    for mount in fields.take(_SPEC + "Mounts") or ():
        add_mount(workload, mount)
    for attachment in fields.take("TaskTemplate.Networks") or fields.take("Networks") or ():
        _add_network(workload, Fields(attachment), old_name, survey)
    for path in _DERIVED:
        fields.take(path)
    workload.notes += fields.notes()
    return workload


def _add_deploy(workload: Workload, fields: Fields) -> None:
    deploy = workload.keys.setdefault("deploy", {})
    deploy |= fields.translate(_DEPLOY)
    restart = deploy.setdefault("restart_policy", {})
    restart.setdefault("condition", "any")  # Swarm's default, which is not that of a compose file
    for path, key in (("UpdateConfig.", "update_config"), ("RollbackConfig.", "rollback_config")):
        if (config := fields.translate(_UPDATE, path)) and config != _DEFAULT_UPDATE:
            if config.get("failure_action") == "pause":  # Swarm fills it in; here it would keep a failed slot down
                del config["failure_action"]
            deploy[key] = {"parallelism": 0} | config
    ((mode, numbers),) = fields.take("Mode").items()
    if mode == "Replicated":
        deploy["replicas"] = numbers.get("Replicas", 1)
    elif mode == "ReplicatedJob":
        at_once = numbers.get("MaxConcurrent", 1)
        deploy |= {
            "mode": "replicated-job",
            "replicas": numbers.get("TotalCompletions", at_once),
            "x-max-concurrent": at_once,
        }
    else:
        deploy["mode"] = "global" if mode == "Global" else "global-job"
    if mode.endswith("Job"):
        restart["condition"] = restart["condition"].replace("any", "on-failure")
        workload.keys["profiles"] = ["jobs"]
        workload.notes.append("is a job, which runs again only if you deploy with '--profile jobs'.")


def _add_network(workload: Workload, attachment: Fields, old_name: str, survey: Survey) -> None:
    target = attachment.take("Target")
    network = survey.networks.get(target) or {"Name": target}
    aliases = {old_name, *(attachment.take("Aliases") or ())} - {workload.name, workload.full_name}
    if network["Name"] in ENGINE_NETWORKS:
        workload.keys["network_mode"] = network["Name"]
    else:
        workload.networks[network["Name"]] = network
        workload.keys.setdefault("networks", {})[network["Name"]] = {"aliases": sorted(aliases)} if aliases else {}
    workload.notes += [f"in {network['Name']}, {note}" for note in attachment.notes()]


def _by_hostname(constraint: str, survey: Survey) -> str:
    """Rewrite a constraint on a node's id, which the move changes."""
    found = re.fullmatch(r"\s*node\.id\s*([!=]=)\s*(\S+)\s*", constraint, re.IGNORECASE)
    if found and found[2] in survey.nodes:
        return f"node.hostname{found[1]}{survey.nodes[found[2]]['Description']['Hostname']}"
    return constraint


def _replicas(service: Json, survey: Survey) -> list[Replica]:
    """Return the task of each slot that runs, or else the last that had a container."""
    tasks = survey.tasks.get(service["ID"], [])
    latest: dict[int | str, Replica] = {}
    for task in sorted(tasks, key=lambda task: (task["DesiredState"] == "running", task["CreatedAt"])):
        container_id = task["Status"].get("ContainerStatus", {}).get("ContainerID")
        if container_id and task.get("NodeID") in survey.nodes and task["DesiredState"] != "remove":
            node = survey.nodes[task["NodeID"]]["Description"]["Hostname"]
            container = survey.engines[node].containers.get(container_id) if node in survey.engines else None
            latest[task.get("Slot") or node] = Replica(node, task.get("Slot", 0), container)
    return sorted(latest.values(), key=lambda replica: (replica.slot, replica.node))
