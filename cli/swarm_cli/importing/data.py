"""Find a service's data, and make sure that it starts nowhere else."""

from collections import defaultdict
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace

from swarm_api.spec.anonymous_volumes import is_disposable
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.written_data import is_local, is_of_one_task
from swarm_api.syntax.ports import is_any_address
from swarm_api.types_pb2 import Mount

from swarm_cli.importing.survey import Json, Survey
from swarm_cli.importing.workload import Replica, Workload


def with_its_data(workload: Workload, survey: Survey) -> list[Workload]:
    """Return the service, held to the nodes of its data. Replicas with different volumes become one service each."""
    volumes = [_volume_names(workload, replica) for replica in workload.replicas] or [{}]
    if all(names == volumes[0] for names in volumes):
        parts = [workload]
    else:
        parts = [_one_replica(workload, number) for number in range(len(volumes))]
    for part, names in zip(parts, volumes, strict=False):
        _mount(part, names, survey)
        _hold(part, survey)
    return parts


def local_data(workload: Workload) -> Iterator[Json]:
    """Yield the mounts of volumes and folders that only one node has."""
    for mount in workload.keys.get("volumes", ()):
        source = mount.get("source", "")
        if mount["type"] == "bind" and data_folder(Mount(type=Mount.TYPE_BIND, source=source)):
            yield mount
        elif (volume := workload.volumes.get(source)) is not None:
            driver, options = volume.get("Driver", ""), volume.get("Options")
            if is_local(Mount(type=Mount.TYPE_VOLUME, source=source, volume_driver=driver, volume_driver_opts=options)):
                yield mount


def _volume_names(workload: Workload, replica: Replica) -> dict[str, str]:
    """Return the real names of a replica's volumes by their targets, also of anonymous and templated ones."""
    asked = {mount["target"].rstrip("/"): mount.get("source", "") for mount in workload.keys.get("volumes", ())}
    names = {
        target: source.replace("{{.Task.Slot}}", str(replica.slot))
        for target, source in asked.items()
        if source in workload.volumes
    }
    for mount in (replica.container or {}).get("Mounts", ()):
        target = mount["Destination"]
        is_kept = not is_of_one_task(Mount(source=names[target])) if target in names else not is_disposable(target)
        if mount["Type"] == "volume" and is_kept:
            names[target] = mount["Name"]
    return names


def _one_replica(workload: Workload, number: int) -> Workload:
    """Make a service of one replica. The first keeps the name and the ports, and all answer to that name."""
    part = deepcopy(replace(workload, replicas=[workload.replicas[number]]))
    deploy = part.keys["deploy"]
    deploy["replicas"] = int(number < deploy.get("replicas", number + 1))
    if "mode" in deploy:
        deploy["mode"] = deploy["mode"].replace("global", "replicated")
    if number:
        part.name = f"{workload.name}-{number + 1}"
        part.notes = [f"was a replica of {workload.name} with its own volumes; now it is a service, with slot 1."]
        if part.keys.pop("ports", None):
            part.notes.append(f"publishes no ports, because {workload.name} has them.")
        for network in part.keys.get("networks", {}).values():
            network["aliases"] = [workload.name, *network.get("aliases", ())]
    return part


def _mount(workload: Workload, names: dict[str, str], survey: Survey) -> None:
    mounts = {mount["target"].rstrip("/"): mount for mount in workload.keys.get("volumes", ())}
    engines = [survey.engines[replica.node] for replica in workload.replicas if replica.node in survey.engines]
    volumes = {}
    for target, name in names.items():
        mount = mounts.setdefault(target, {"type": "volume", "source": name, "target": target})
        existing = (engine.volumes[name] for engine in engines if name in engine.volumes)
        volumes[name] = next(existing, workload.volumes.get(mount.get("source", ""), {}))
        mount["source"] = name
    if names:
        workload.keys["volumes"], workload.volumes = list(mounts.values()), volumes


def _is_bound(port: Json) -> bool:
    """Say whether the port is on an address of one machine."""
    return "host_ip" in port and not is_any_address(port["host_ip"])


def _hold(workload: Workload, survey: Survey) -> None:
    keys, deploy = workload.keys, workload.keys["deploy"]
    sources = {mount["source"] for mount in local_data(workload)}
    needs_its_machine = "devices" in keys or "gpus" in keys or any(map(_is_bound, keys.get("ports", ())))
    if not sources and not needs_its_machine:
        return
    holders = {name for name, engine in survey.engines.items() if sources & engine.volumes.keys()}
    nodes = {replica.node for replica in workload.replicas}
    if not nodes and len(holders) == 1:
        nodes = holders
    workload.data_nodes = sorted(nodes)
    if others := ", ".join(sorted(holders - nodes)):
        workload.notes.append(f"a volume of the same name on {others} may hold other data, and is not used.")
    if deploy.get("mode", "").startswith("global"):
        return
    if len(nodes) > 1:
        _keep_copies_separate(workload, len(nodes))
    constraints = deploy.setdefault("placement", {}).setdefault("constraints", [])
    if len(nodes) == 1:
        constraint = f"node.hostname=={workload.data_nodes[0]}"
    else:
        workload.data_label = f"data.{workload.full_name}"
        constraint = f"node.labels.{workload.data_label}==true"
    if constraint not in (text.replace(" ", "") for text in constraints):
        constraints.append(constraint)
    if not nodes:
        workload.notes.append(f"no task shows where its data are; give that node the label {workload.data_label}=true.")


def separate_namesakes(workloads: list[Workload]) -> list[str]:
    """Rename volumes that services use under one name on different nodes. Return what the user has to sort out.

    To Docker these are separate volumes, but the cluster would send all those services to the first one.
    """
    users = defaultdict(list)
    for workload in workloads:
        for name in {mount["source"] for mount in local_data(workload) if mount["type"] == "volume"}:
            if workload.data_nodes and "{{" not in name:
                users[name].append(workload)
    problems = []
    for name, (first, *others) in sorted(users.items()):
        for other in others:
            if other.data_nodes == first.data_nodes:
                continue
            if len(first.data_nodes) == len(other.data_nodes) == 1 and not other.volumes[name].get("Options"):
                _use_copy(other, name)
            else:
                problems.append(
                    f"{first.full_name} and {other.full_name} have volumes called {name} on different nodes, "
                    "which the cluster would take for one; give one of them another name."
                )
    return problems


def _use_copy(workload: Workload, name: str) -> None:
    copy = workload.copied_volumes[name] = f"{name}-{workload.data_nodes[0]}"
    workload.volumes[copy] = workload.volumes.pop(name)
    workload.notes.append(f"the move copies its volume {name} to {copy}, because that name is in use on another node.")
    for mount in workload.keys["volumes"]:
        if mount.get("source") == name:
            mount["source"] = copy


def _keep_copies_separate(workload: Workload, nodes: int) -> None:
    """Each node has had its own copy. Without the key, all replicas would gather on one of them."""
    mounts, deploy = list(local_data(workload)), workload.keys["deploy"]
    for mount in mounts:
        mount["x-per-replica"] = True
    writes_volume = any(mount["type"] == "volume" and not mount.get("read_only") for mount in mounts)
    if writes_volume and "mode" not in deploy and deploy.get("replicas", 1) > nodes:
        deploy["replicas"] = nodes
        workload.notes.append(f"has {nodes} replicas now, one for each copy of its volumes.")
