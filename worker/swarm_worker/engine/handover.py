"""Gives a stopped container to the successor of its task (`core/handover.py`).

Labels never change, so a container's name says which task has it. The rename is therefore the last step: whatever ends
a handover before it leaves the container with the earlier task. All steps may be repeated.
"""

import time

from swarm_api import naming
from swarm_api.spec.host_paths import canonical

from swarm_worker.core.port_history import PLAIN_RUNTIMES
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine import parse
from swarm_worker.engine.api import LONG_TIMEOUT_S, DockerApi
from swarm_worker.engine.parse import Json
from swarm_worker.engine.run_files import RunFiles

_SLOT_LABELS = (naming.NODE_ID_LABEL, naming.SERVICE_ID_LABEL, naming.TASK_NAME_LABEL)


def obstacle(inspected: Json, wanted: Json) -> str:
    """Say why the container cannot stand for the one of the request `wanted`; empty if it can.

    The manager has compared the specs. This compares what is chosen for each task, and what no call can change.
    """
    labels = inspected["Config"].get("Labels") or {}
    present, asked = inspected["HostConfig"], wanted["HostConfig"]
    if any(labels.get(label) != wanted["Labels"][label] for label in _SLOT_LABELS):
        return "belongs to another replica"
    if inspected["State"]["Status"] in ("dead", "removing"):
        return "is being removed"
    if asked["NetworkMode"].startswith("container:") and asked["NetworkMode"] != present["NetworkMode"]:
        return "shares the network of a container that was replaced"
    if "NetworkingConfig" in wanted and present.get("Runtime", "") not in PLAIN_RUNTIMES:
        return "has a runtime in which its MAC addresses cannot be set"
    if _host_ports(present) != _host_ports(asked):
        return "has other ports on its node"
    if target := _other_mount(inspected, asked["Mounts"]):
        return f"has other data at {target}"
    return ""


def _host_ports(host_config: Json) -> set[tuple[str, str, str]]:
    bindings = host_config.get("PortBindings") or {}
    return {(port, one.get("HostIp", ""), one["HostPort"]) for port, bound in bindings.items() for one in bound}


def _other_mount(inspected: Json, wanted: list[Json]) -> str:
    """Return a path at which the container lacks the volume or folder that the task is to have."""
    requested = inspected["HostConfig"].get("Mounts") or ()
    sources = {canonical(mount["Target"]): mount.get("Source") for mount in requested}
    # An anonymous volume with data has a name in the later tasks.
    sources |= {canonical(one["Destination"]): one["Name"] for one in inspected["Mounts"] if one["Type"] == "volume"}
    for mount in wanted:
        is_data = mount["Type"] in ("bind", "volume") and mount["Source"]
        if is_data and sources.get(canonical(mount["Target"])) != mount["Source"]:
            return str(mount["Target"])
    return ""


def pass_on(api: DockerApi, run_files: RunFiles, inspected: Json, name: str) -> None:
    """End the run of the task that has the container, and give it the name of its successor's."""
    if inspected["Name"] == f"/{name}":
        return
    holder = parse.container(inspected)
    since_ns = run_files.period(holder.id, holder.task_id).since_ns
    ended = EndedRun(holder.task_id, since_ns, time.time_ns(), holder.started_at, holder.finished_at, holder.exit_code)
    run_files.add(holder.id, ended)
    with api.call(LONG_TIMEOUT_S) as client:
        client.rename(holder.id, name)
