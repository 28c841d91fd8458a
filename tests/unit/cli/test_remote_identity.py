"""Machines that are not, or only claim to be, the nodes that the inventory has them for."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from swarm_api.control_pb2 import GetInfoResponse, GetNodeResponse
from swarm_api.objects_pb2 import Cluster, Node, NodeDescription
from swarm_api.specs_pb2 import ClusterSpec
from swarm_api.types_pb2 import NodeRole, NodeState
from swarm_cli.errors import MachinesError
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import Facts, Machine, Machines
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.packages import Package
from swarm_cli.remote.shrink import plan_removal
from swarm_cli.remote.upgrade import RollingUpgrade


class Reached(Machines):
    """The manager `a` (node 1) and the worker `b` (node 2) of a cluster with autolock. Both say they are managers."""

    def __init__(self) -> None:
        super().__init__()
        self.inventory = Inventory("default", "c", {"a": "1", "b": "2"})
        self.unlocked: list[str] = []
        self.nodes = {"1": Node(id="1"), "2": Node(id="2")}
        self.nodes["1"].spec.role = NodeRole.NODE_ROLE_MANAGER
        self.nodes["2"].status.state = NodeState.NODE_STATE_READY
        self.nodes["2"].description.MergeFrom(NodeDescription(raftswarm_version="9.9.9", version_is_running=True))
        for name, node_id in self.inventory.machines.items():
            machine = self._known[name] = Machine(name)
            self.cleanup.callback(machine.connection.close)
            machine.facts = Facts.parse(
                "kernel=Linux\nsystemd=yes\ncli=yes\npackage=installed\nversion=9.9.9\nmanager_runs=yes\n"
                f'node={{"node_id": "{node_id}", "cluster_id": "c", "advertise_address": "n:1"}}',
                "",
            )

    def answer(self, manager: RemoteManager, request: Callable[[Any], object]) -> object:
        return request(
            SimpleNamespace(
                cluster=lambda: Cluster(spec=ClusterSpec(autolock=True)),
                unlock_key=lambda: "the key",
                unlock=lambda _: self.unlocked.append(manager.machine.name),
                info=GetInfoResponse,
                connection=SimpleNamespace(call=lambda _, asked: GetNodeResponse(node=self.nodes[asked.id])),
                nodes=SimpleNamespace(list=self.nodes.values),
                upgrade=SimpleNamespace(plan=lambda _: [self.nodes["2"]]),
            )
        )


@pytest.fixture
def machines(monkeypatch: pytest.MonkeyPatch) -> Iterator[Reached]:
    with Reached() as reached:
        monkeypatch.setattr(RemoteManager, "ask", lambda manager, request: reached.answer(manager, request))
        monkeypatch.setattr(Machine, "change", lambda *_: None)
        yield reached


def test_a_worker_does_not_get_the_unlock_key(machines: Reached) -> None:
    rolling = RollingUpgrade(machines, machines.inventory, [Package(Path(), "9.9.9", "amd64")], 60)
    rolling.run(rolling.plan([], may_downgrade=False))
    assert machines.unlocked == []


@pytest.mark.parametrize("before", [{"a": "1", "b": "2"}, {"a": "1", "b": ""}, {"a": "", "b": ""}])
def test_a_machine_does_not_take_the_place_of_another(machines: Reached, before: dict[str, str]) -> None:
    inventory = Inventory("default", "c", dict(before))
    machines["b"].facts = machines["a"].facts
    inventory.record([machines["a"], machines["b"]])
    assert inventory.machines == before | {"a": "1"}
    assert inventory.node_ids([machines["b"]]) == {machines["b"]: before["b"]}


def test_a_node_gets_a_new_name(machines: Reached) -> None:
    inventory = Inventory("default", "c", {"old": "1"})
    inventory.record([machines["a"]])
    assert inventory.machines == {"a": "1"}


def test_a_name_that_now_leads_to_another_node_does_not_make_that_one_leave(machines: Reached) -> None:
    inventory, named = machines.inventory, machines["b"]
    named.facts = machines["a"].facts
    manager = inventory.find_manager(machines)
    with pytest.raises(MachinesError, match="is node 1 now"):
        plan_removal(inventory, manager, inventory.node_ids([named]), 0, force=False)
    plan = plan_removal(inventory, manager, inventory.node_ids([named]), 0, force=True)
    assert [step.title for step in plan.steps()[named]] == ["revoke its certificate"]


def test_a_failed_run_does_not_own_the_cluster_that_another_made_later(machines: Reached) -> None:
    failed, first = Inventory("default", "", {"a": ""}), machines["a"]
    failed.save()
    inventory = Inventory.load("default")
    inventory.recognize([first])
    assert not inventory.has(first)
    first.facts = replace(first.facts, creator=failed.id)
    inventory.recognize([first])
    assert inventory.has(first)


def test_a_machine_that_never_joined_does_not_count_as_upgraded(machines: Reached) -> None:
    machines.inventory.machines["b"] = ""
    machines["b"].facts = replace(machines["b"].facts, node_id="", cluster_id="")
    rolling = RollingUpgrade(machines, machines.inventory, [Package(Path(), "9.9.9", "amd64")], 60)
    with pytest.raises(MachinesError, match="b: It is not a node"):
        rolling.plan(["b"], may_downgrade=False)
