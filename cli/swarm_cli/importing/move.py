"""The commands that move the machines into a new cluster. Nothing here runs them."""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from swarm_cli.importing.from_container import labels_of
from swarm_cli.importing.stacks import Stacks, data_file
from swarm_cli.importing.survey import SWARM_TASK_LABEL, Json, Survey

_API_PORT = 2377
_KEEPER_LABEL = "raftswarm.import.keeper"
_TASKS = f"--filter label={SWARM_TASK_LABEL}"
#: Swarm deletes a task's anonymous volumes with its container, unless another container has them, too.
_KEEP_VOLUMES = (
    f"docker ps -aq {_TASKS} | xargs -r docker inspect -f '{{{{.Id}}}} {{{{.Image}}}} true'"
    f" | xargs -r -L1 docker create --label {_KEEPER_LABEL} --volumes-from"
)


@dataclass(frozen=True, slots=True)
class Step:
    """Lines for a root shell on one machine."""

    node: str
    purpose: str
    commands: list[str]


def swarm_nodes(survey: Survey) -> dict[str, Json]:
    """Return the Swarm's nodes by host name. Of a machine that joined twice, the ready one counts."""
    nodes = sorted(survey.nodes.values(), key=lambda node: node["Status"]["State"] == "ready")
    return {name: node for node in nodes if (name := node.get("Description", {}).get("Hostname"))}


def plan_move(survey: Survey, stacks: Stacks) -> list[Step]:
    """Return the steps in order. All tasks stop before a node leaves, or Swarm would restart them without data."""
    nodes = {name: node for name, node in swarm_nodes(survey).items() if node["Status"]["State"] == "ready"}
    roles = dict.fromkeys(survey.engines, "worker") | {name: node["Spec"]["Role"] for name, node in nodes.items()}
    names = sorted(roles, key=lambda name: roles[name] != "manager")
    first = names[0]
    files = [f"test -f {shlex.quote(data_file('secrets', name))}" for name in secret_names(stacks)]
    files += [f"swarm-cli --file {compose_file(stack)} config --quiet" for stack in stacks.documents]
    active = [node["ID"] for node in nodes.values() if node["Spec"]["Availability"] == "active"]
    steps = [
        Step(first, "check that the files are complete", files),
        Step(
            first,
            "keep Swarm from starting tasks",
            [_line("docker node update --availability pause", id_) for id_ in active],
        ),
    ]
    for name in names:
        checks = [
            _line("docker top", found["Id"][:12])
            for found in _containers(stacks, name)
            if found["State"]["Running"] and found["Mounts"]
        ]
        steps.append(Step(name, "check that the same containers still have the data; if not, import again", checks))
    steps += [
        Step(name, "stop the containers and keep their volumes", list(_stop(stacks, name, in_swarm=name in nodes)))
        for name in names
    ]
    steps += [
        Step(name, "leave Swarm, which cannot be undone", ["docker swarm leave --force"])
        for name in reversed(names)
        if name in nodes
    ]
    steps += _form(names, roles, nodes)
    steps.append(
        Step(
            first,
            "set up the nodes, and what stacks share",
            [*_node_settings(nodes, stacks, names), *_external(stacks)],
        )
    )
    deploys = [
        _line("swarm-cli stack deploy -c", compose_file(stack), stack)
        for stack, document in stacks.documents.items()
        if any("profiles" not in service for service in document["services"].values())
    ]
    steps.append(Step(first, "deploy", deploys))
    release = f"docker ps -aq --filter label={_KEEPER_LABEL} | xargs -r docker rm"
    steps += [Step(name, "remove the containers that kept the volumes", [release]) for name in names if name in nodes]
    return [step for step in steps if step.commands]


def compose_file(stack: str) -> str:
    """Return the path of a stack's file in the output folder."""
    return f"{stack}/compose.yaml"


def secret_names(stacks: Stacks) -> list[str]:
    """Return the secrets that services use."""
    return sorted({file["source"] for workload in stacks.workloads for file in workload.keys.get("secrets", ())})


def _line(command: str, *words: str) -> str:
    return f"{command} {shlex.join(words)}"


def _containers(stacks: Stacks, node: str) -> list[Json]:
    replicas = (replica for workload in stacks.workloads for replica in workload.replicas)
    return [replica.container for replica in replicas if replica.node == node and replica.container]


def _stop(stacks: Stacks, node: str, *, in_swarm: bool) -> Iterator[str]:
    if in_swarm:
        yield _KEEP_VOLUMES
        yield f"docker ps -q {_TASKS} | xargs -r docker stop"
    if plain := [found["Name"][1:] for found in _containers(stacks, node) if SWARM_TASK_LABEL not in labels_of(found)]:
        yield _line("docker update --restart no", *plain)  # or a reboot would start a second writer
        yield _line("docker stop", *plain)
    copies = {
        pair for workload in stacks.workloads if node in workload.data_nodes for pair in workload.copied_volumes.items()
    }
    for old, new in sorted(copies):
        source, target = (_line("docker volume inspect -f '{{.Mountpoint}}'", name) for name in (old, new))
        yield _line("docker volume create", new)
        yield f'rmdir "$({target})" && cp -aT "$({source})" "$({target})"'  # rmdir refuses a volume that has files
    here = (workload for workload in stacks.workloads if any(replica.node == node for replica in workload.replicas))
    local = {
        network["Name"]
        for workload in here
        for network in workload.networks.values()
        if network.get("Scope") == "local"
    }
    if local:  # the cluster's networks take their names
        yield _line("docker network rm", *sorted(local))


def _form(names: list[str], roles: dict[str, str], nodes: dict[str, Json]) -> Iterator[Step]:
    first, *others = names
    addresses = {name: _address(nodes[name]) if name in nodes else f"ADDRESS_OF_{name}" for name in names}
    host = addresses[first]
    tokens = [f"swarm-cli join-token -q {role}" for role in sorted({roles[name] for name in others})]
    yield Step(first, "create the cluster", [_line("swarm-cli init --advertise-address", host), *tokens])
    manager = f"[{host}]:{_API_PORT}" if ":" in host else f"{host}:{_API_PORT}"
    for name in others:
        join = _line("swarm-cli join --token TOKEN --advertise-address", addresses[name], manager)
        yield Step(name, f"join with the {roles[name]} token", [join])


def _address(node: Json) -> str:
    """Return a node's address. The status of a manager may say 0.0.0.0."""
    return str(node.get("ManagerStatus", {}).get("Addr", "").rpartition(":")[0].strip("[]") or node["Status"]["Addr"])


def _node_settings(nodes: dict[str, Json], stacks: Stacks, names: list[str]) -> Iterator[str]:
    for name in names:
        spec = nodes.get(name, {}).get("Spec", {})
        data = {
            workload.data_label: "true"
            for workload in stacks.workloads
            if workload.data_label and name in workload.data_nodes
        }
        flags = _pairs("--label-add", (spec.get("Labels") or {}) | data)
        if spec.get("Availability") == "drain":  # a paused node has tasks, which must start there again
            flags.append("--availability=drain")
        if flags:
            yield _line("swarm-cli node update", *flags, name)


def _external(stacks: Stacks) -> Iterator[str]:
    for (kind, name), definition in sorted(stacks.external.items()):
        driver, options = definition.get("driver", ""), definition.get("driver_opts", {})
        flags = [*_pairs("--label", definition.get("labels", {})), *_pairs("--opt", options)]
        if driver not in ("", "local"):
            flags.append(f"--driver={driver}")
        flags += [f"--{key.removeprefix('enable_')}" for key, value in definition.items() if value is True]
        for subnet in definition.get("ipam", {}).get("config", ()):
            flags += [f"--{key.replace('_', '-')}={value}" for key, value in subnet.items()]
        files = [data_file(kind, name)] if "file" in definition else []
        yield _line(f"swarm-cli {kind.removesuffix('s')} create", *flags, name, *files)


def _pairs(flag: str, values: dict[str, str]) -> list[str]:
    return [f"{flag}={key}={value}" for key, value in values.items()]
