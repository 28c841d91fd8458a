"""A survey as compose documents, one for each stack."""

from collections import defaultdict
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any

from swarm_api.naming import STACK_LABEL, name_error
from swarm_api.spec.networks import lost_restriction
from swarm_api.spec.validation_network import driver_options
from swarm_api.specs_pb2 import NetworkSpec

from swarm_cli.errors import InputError
from swarm_cli.importing.container_files import add_own_files
from swarm_cli.importing.data import separate_namesakes, with_its_data
from swarm_cli.importing.from_container import from_containers, labels_of, service_of
from swarm_cli.importing.from_service import from_service
from swarm_cli.importing.left_behind import keeps_subnets, network_notes, own_options, swarm_notes
from swarm_cli.importing.survey import Json, Survey, is_task
from swarm_cli.importing.workload import PROJECT_LABEL, Fields, Table, Workload, own_labels, stack_name

_LABELS: Table = {"Labels": ("labels", own_labels)}
_FILE: Table = {**_LABELS, "Templating.Name": "template_driver"}
_TABLES: dict[str, Table] = {
    "networks": {**_LABELS, "Internal": "internal", "Attachable": "attachable", "EnableIPv6": "enable_ipv6"},
    "volumes": {**_LABELS, "Driver": "driver", "Options": "driver_opts"},
    "secrets": _LABELS,  # a task's file has its templates expanded
    "configs": _FILE,
}
_SUBNET: Table = {"Subnet": "subnet", "Gateway": "gateway", "IPRange": "ip_range"}


@dataclass(slots=True)
class Stacks:
    """The translation. `external` defines, by kind and name, the objects that belong to no single stack."""

    workloads: list[Workload] = field(default_factory=list)
    documents: dict[str, Json] = field(default_factory=dict)
    external: dict[tuple[str, str], Json] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


def translate(survey: Survey) -> Stacks:
    """Translate all services and containers."""
    stacks = Stacks()
    whole = [from_service(service, survey) for service in survey.services] + _plain_workloads(survey, stacks.notes)
    parts = (part for workload in whole for part in with_its_data(workload, survey))
    stacks.workloads = sorted(parts, key=lambda workload: workload.full_name)
    stacks.problems = separate_namesakes(stacks.workloads)
    users = defaultdict(set)
    for workload in stacks.workloads:
        for key in _objects(workload, survey):
            users[key].add(workload.stack)
    running = {(workload.stack, workload.name) for workload in whole if workload.keys["deploy"].get("replicas")}
    for workload in stacks.workloads:
        for name in list(workload.keys.get("depends_on", ())):
            if (workload.stack, name) not in running:
                del workload.keys["depends_on"][name]
                workload.notes.append(f"no longer waits for {name}, which does not run.")
        if any(mount.get("source", "").endswith("/docker.sock") for mount in workload.keys.get("volumes", ())):
            workload.notes.append(
                "mounts the engine's socket, which does not show the cluster and needs the policy 'privileged'; "
                "the label swarm.docker.socket=true gives it a read-only socket of the cluster instead."
            )
        _add(stacks, workload, survey, users)
        stacks.notes += [f"{workload.full_name}: {note}" for note in workload.notes]
    for kind, names in (("secrets", survey.secrets), ("configs", survey.configs)):
        if unused := ", ".join(sorted(name for name in names if (kind, name) not in users)):
            stacks.notes.append(f"No service uses these {kind}, so they are not moved: {unused}.")
    for name, secret in survey.secrets.items():
        if secret.get("Driver") or secret.get("Templating"):
            stacks.notes.append(f"{name}: has a driver or is a template, and becomes the value that one task has now.")
    if any(workload.networks for workload in stacks.workloads):
        stacks.notes.append("Overlay and bridge networks get new subnets; add 'ipam' where you rely on the old ones.")
    for workload in stacks.workloads:
        for name, network in workload.networks.items():
            stacks.notes += [f"{name}: {note}" for note in network_notes(network)]
    stacks.notes += swarm_notes(survey)
    stacks.documents = {name: _escaped(document) for name, document in stacks.documents.items()}
    return stacks


def _plain_workloads(survey: Survey, notes: list[str]) -> list[Workload]:
    services = defaultdict(list)
    for node, engine in survey.engines.items():
        for container in sorted(
            engine.containers.values(), key=lambda found: (not found["State"]["Running"], found["Name"])
        ):
            labels = labels_of(container)
            if is_task(container):
                continue
            is_wanted = PROJECT_LABEL in labels or container["State"]["Running"]
            if is_wanted and labels.get("com.docker.compose.oneoff") != "True":
                services[node, service_of(container)].append(container)
            else:
                notes.append(f"The stopped or one-off container {container['Name'][1:]} on {node} is not moved.")
            if file := labels.get(f"{PROJECT_LABEL}.config_files"):
                notes.append(f"{service_of(container)[0]}: 'build' and hooks, if any, are only in {file} on {node}.")
    nodes = defaultdict(set)
    for node, (stack, _) in services:
        nodes[stack].add(node)
    workloads = [from_containers(containers, survey.engines[node]) for (node, _), containers in services.items()]
    for workload in workloads:
        if len(nodes[workload.stack]) > 1:
            _rename_by_node(workload)
    for workload, ((node, _), containers) in zip(workloads, services.items(), strict=True):
        for container in containers:  # after the renaming, since secrets are named after their stack
            add_own_files(workload, container, survey.engines[node])
    return workloads


def _rename_by_node(workload: Workload) -> None:
    """Keep projects apart that have one name on several machines, and their networks, too."""
    node = workload.replicas[0].node
    workload.notes.append(f"is renamed, because another machine has a {workload.stack}, too.")
    workload.stack = stack_name(f"{workload.stack}-{node}")
    for name, network in list(workload.networks.items()):
        if network.get("Scope") == "local":
            workload.networks[f"{name}-{node}"] = workload.networks.pop(name)
            workload.keys["networks"][f"{name}-{node}"] = workload.keys["networks"].pop(name)


def _objects(workload: Workload, survey: Survey) -> dict[tuple[str, str], Json]:
    """Return Docker's description of all that the service refers to, by kind and name."""
    found = {("networks", name): network for name, network in workload.networks.items()}
    found |= {("volumes", name): volume for name, volume in workload.volumes.items()}
    for kind, specs in (("secrets", survey.secrets), ("configs", survey.configs)):
        found |= {(kind, file["source"]): specs.get(file["source"], {}) for file in workload.keys.get(kind, ())}
    return found


def _add(stacks: Stacks, workload: Workload, survey: Survey, users: dict[tuple[str, str], set[str]]) -> None:
    stack = workload.stack
    document = stacks.documents.setdefault(stack, {"name": stack, "services": {}})
    if workload.name in document["services"]:
        raise InputError(f"Two services or containers would become {workload.full_name}; rename one of them.")
    keys = document["services"][workload.name] = deepcopy(workload.keys)
    short_names = {}
    for (kind, name), described in _objects(workload, survey).items():
        definition, labels = _definition(kind, name, described), described.get("Labels") or {}
        is_own = users[kind, name] == {stack} and stack in (labels.get(STACK_LABEL), labels.get(PROJECT_LABEL))
        needs_no_create = kind == "volumes" and name_error(name, "volume")  # anonymous, or a template
        if not is_own and not needs_no_create:  # so that `down` removes no more than it did in Docker
            if kind == "networks" and (kind, name) not in stacks.external:
                stacks.problems += _lost_restrictions(name, definition)
            stacks.notes += [
                f"{name}: {key} has no equivalent and is left out." for key in _drop_unusable(kind, definition)
            ]
            stacks.external[kind, name], definition = definition, {"external": True}
        section = document.setdefault(kind, {})
        short = stack_name(name.removeprefix(f"{stack}_"))
        while short in section and section[short]["name"] != name:
            short += "_"
        section[short], short_names[kind, name] = {"name": name} | definition, short
    for kind in ("volumes", "secrets", "configs"):
        for reference in keys.get(kind, ()):
            if (kind, reference.get("source")) in short_names:
                reference["source"] = short_names[kind, reference["source"]]
    if "networks" in keys:
        keys["networks"] = {short_names["networks", name]: options for name, options in keys["networks"].items()}


def _definition(kind: str, name: str, described: Json) -> Json:
    definition = Fields(described).translate(_TABLES[kind])
    if kind in ("secrets", "configs"):
        definition["file"] = f"../{data_file(kind, name)}"
    elif kind == "networks":
        if options := own_options(described):
            definition["driver_opts"] = options
        if keeps_subnets(described):
            subnets = [Fields(subnet).translate(_SUBNET) for subnet in described["IPAM"].get("Config") or ()]
            definition |= {"driver": described["Driver"], "ipam": {"config": subnets}}
    return definition


def _lost_restrictions(name: str, network: Json) -> Iterator[str]:
    """Name the options that protect an external network. For a stack's own one, the check of its file does that."""
    for option, value in network.get("driver_opts", {}).items():
        if loss := lost_restriction(option, value, is_internal=bool(network.get("internal"))):
            yield f"{name}: the option {option} has no effect here, so {loss}."


def _drop_unusable(kind: str, definition: Json) -> list[str]:
    """Remove the settings that the `create` command of an external object lacks, and return their names."""
    if kind != "networks":
        return ["template_driver"] if definition.pop("template_driver", None) else []
    options, known = definition.get("driver_opts", {}), driver_options(NetworkSpec(driver=definition.get("driver", "")))
    definition["driver_opts"] = {key: value for key, value in options.items() if key in known}
    return [key for key in options if key not in known]


def data_file(kind: str, name: str) -> str:
    """Return the path of a secret's or config's file in the output folder."""
    return f"{kind}/{name.replace('/', '%')}"


def _escaped(value: Any) -> Any:
    """Double each `$`, which would begin a variable."""
    if isinstance(value, dict):
        return {key: _escaped(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_escaped(item) for item in value]
    return value.replace("$", "$$") if isinstance(value, str) else value
