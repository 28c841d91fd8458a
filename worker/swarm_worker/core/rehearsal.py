"""Which tasks of a rehearsal wait, because they could reach something outside it.

The firewall closes the overlays and the engine's default network (net/firewall/rehearsal.py). A task starts only once
it has. What goes past the firewall cannot be closed, so such a task waits until the cluster goes live.
"""

from collections.abc import Container
from dataclasses import dataclass

from swarm_api.objects_pb2 import Task
from swarm_api.spec._mount_kinds import MountKind, of_kind
from swarm_api.spec.networks import shared_service, uses_host_network

#: Among the ready networks: the overlays are closed, and the engine's default network is.
CLOSED_OVERLAYS, CLOSED_BRIDGE = "closed/overlays", "closed/bridge"
_LOCAL_LOG_DRIVERS = frozenset({"", "none", "local", "json-file", "journald"})


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """What a node of a rehearsal knows besides its tasks."""

    macvlan_ids: frozenset[str] = frozenset()


def wait_in_rehearsal(task: Task, rehearsal: Rehearsal, ready_networks: Container[str]) -> str:
    """Say why the task may not start in a rehearsal; empty if it may."""
    if way_out := _way_out(task, rehearsal):
        return f"waiting for 'swarm-cli cluster go-live': this is a rehearsal, and {way_out} would reach outside"
    if CLOSED_OVERLAYS not in ready_networks:
        return "waiting for the firewall of the rehearsal"
    if _is_in_default_network(task) and CLOSED_BRIDGE not in ready_networks:
        return "waiting for the firewall of the rehearsal, which needs Docker's default network on docker0"
    return ""


def _way_out(task: Task, rehearsal: Rehearsal) -> str:
    if uses_host_network(task.spec):
        return "the node's network"
    if any(attachment.network_id in rehearsal.macvlan_ids for attachment in task.networks):
        return "its macvlan network"
    if remote := of_kind(task.spec.container.mounts, MountKind.REMOTE_VOLUME):
        return f"the volume {remote[0].source}"
    if task.spec.log_driver.name not in _LOCAL_LOG_DRIVERS:
        return f"the log driver {task.spec.log_driver.name}"
    return ""


def _is_in_default_network(task: Task) -> bool:
    targets = [attachment.target for attachment in task.spec.networks]
    return not (task.networks or "none" in targets or shared_service(task.spec))
