"""A task of a rehearsal starts only behind the firewall, and gets no answer from a name server outside."""

from typing import Any

import pytest
from swarm_api.dispatcher_pb2 import Assignment, NetworkAssignment, SessionMessage
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount
from swarm_worker.core import events
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.effects import Prepare
from swarm_worker.core.machine import Machine
from swarm_worker.core.rehearsal import CLOSED_BRIDGE, CLOSED_OVERLAYS
from swarm_worker.net.dns.names import zones_of
from swarm_worker.net.dns.zones import Verdict
from swarm_worker.net.plan import make_plan

REHEARSAL = Assignment(key="rehearsal", rehearsal=True)
BACK = NetworkAssignment(network_id="back", subnet="10.128.1.0/24", gateway="10.128.1.4", vni=1)
NETWORKS = [
    Assignment(key="network/back", network=BACK),
    Assignment(key="network/lan", network=NetworkAssignment(network_id="lan", macvlan=True)),
]
IN_BACK = [{"network_id": "back", "address": "10.128.1.9"}]
NFS = Mount(type=Mount.TYPE_VOLUME, source="files", target="/files", volume_driver_opts={"type": "nfs"})


class Node:
    """The core of a node with one task."""

    def __init__(self, **fields: Any) -> None:
        self._task = Assignment(key="task/t", task=Task(id="t", desired_state=TASK_STATE_RUNNING, **fields))
        self._machine = Machine()
        self._machine.handle(events.EngineUp(()))

    @property
    def message(self) -> str:
        return self._machine.records["t"].message

    def prepares_when_assigned(self, *items: Assignment) -> bool:
        held = AssignmentSet()
        held.apply(SessionMessage(full=True, set=[self._task, *NETWORKS, *items]))
        return self._prepares(events.TasksAssigned(held.tasks(), 1, rehearsal=held.rehearsal()))

    def prepares_when_closed(self, *closed: str) -> bool:
        return self._prepares(events.NetworksApplied(1, frozenset({"back", "lan", *closed})))

    def _prepares(self, event: events.Event) -> bool:
        return any(isinstance(effect, Prepare) for effect in self._machine.handle(event))


@pytest.mark.parametrize(("networks", "needed"), [(IN_BACK, [CLOSED_OVERLAYS]), ([], [CLOSED_OVERLAYS, CLOSED_BRIDGE])])
def test_a_task_waits_for_the_firewall(networks: list[Any], needed: list[str]) -> None:
    node = Node(networks=networks)
    assert not node.prepares_when_assigned(REHEARSAL)
    assert not node.prepares_when_closed(*needed[:-1])
    assert node.prepares_when_closed(*needed)


@pytest.mark.parametrize(
    "fields",
    [
        {"spec": {"networks": [{"target": "host"}]}},
        {"networks": [*IN_BACK, {"network_id": "lan", "address": "192.0.2.9"}]},
        {"spec": {"container": {"mounts": [NFS]}}},
        {"spec": {"log_driver": {"name": "gelf"}}},
    ],
    ids=["host", "macvlan", "file server", "log driver"],
)
def test_what_cannot_be_closed_starts_when_the_cluster_goes_live(fields: dict[str, Any]) -> None:
    node = Node(**fields)
    assert not node.prepares_when_assigned(REHEARSAL)
    assert not node.prepares_when_closed(CLOSED_OVERLAYS, CLOSED_BRIDGE)
    assert "cluster go-live" in node.message
    assert node.prepares_when_assigned()


@pytest.mark.parametrize("servers", [[], ["192.0.2.53"]])
@pytest.mark.parametrize(("items", "verdict"), [([], Verdict.FOREIGN), ([REHEARSAL], Verdict.UNKNOWN)])
def test_only_a_live_cluster_forwards_names(servers: list[str], items: list[Assignment], verdict: Verdict) -> None:
    task = Task(id="t", networks=IN_BACK)
    task.spec.container.dns_config.nameservers.extend(servers)
    zones = zones_of(make_plan([*NETWORKS, Assignment(key="task/t", task=task), *items], "n1"))
    assert zones.find(BACK.gateway, "10.128.1.9", "mail.example.com").verdict is verdict
