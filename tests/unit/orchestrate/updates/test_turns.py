"""Nothing is stopped for a successor that cannot start."""

import asyncio
from contextlib import closing

import pytest
from swarm_api.control_pb2 import UpdateServiceRequest
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.node_changes.drain import drain_verdict
from swarm_manager.core.state.objects import copy_of

from tests.data_safety.manager import Manager
from tests.unit.orchestrate.staged import Staged

NEEDS = ["mode=global", "publish=host/80:80", "memory=5000", "networks=inner@10.9.0.4", "max-replicas-per-node=1"]


@pytest.mark.parametrize("need", NEEDS)
def test_the_old_task_gives_up_its_place_only_for_one_that_has_its_image(need):
    stage = Staged(f"nodes n1; network inner 10.9.0.0/24; broken typo rejected; create web {need}; run 1")
    before = stage.running_ids()
    stage.play("update web image=typo; run 20")
    assert stage.running_ids() == before
    assert stage.update_message().startswith("update paused")
    stage.play("update web image=app:2; run 20")
    assert stage.images() == ["app:2"]


def test_a_node_in_maintenance_passes_a_host_port_on():
    stage = Staged("nodes n1; create web publish=host/80:80; run 1")
    stage.cluster.set_availability("n1", NODE_AVAILABILITY_MAINTENANCE)
    stage.play("update web image=app:2; run 20")
    assert stage.images() == ["app:2"]


def test_a_task_in_the_network_of_its_node_passes_its_port_on():
    stage = Staged("nodes n1; create web")
    spec = copy_of(stage.cluster.service("web").spec)
    spec.task.networks.add(target="host")
    stage.cluster.set_spec("web", spec)
    stage.play("run 1; listen n1 80; network inner; update web image=app:2 networks=inner publish=host/80:80; run 20")
    assert stage.images() == ["app:2"]


@pytest.mark.parametrize(("node", "image"), [("n2", "app:2"), ("typo", "app:1")])
def test_the_last_address_of_a_network_goes_to_a_successor_that_another_node_can_take(node, image):
    stage = Staged("nodes n1 n2; network tiny 10.9.0.0/29; create web networks=tiny; run 1")
    stage.play(f"update web image=app:2 constraint=node.hostname=={node}; run 60")
    assert stage.images() == [image]


def test_two_services_swap_their_host_ports():
    stage = Staged("nodes n1; create web publish=host/80:80; create api publish=host/81:80; run 1")
    cluster = stage.cluster
    web, api = cluster.service("web").spec, cluster.service("api").spec
    cluster.update("web", image="app:2", endpoint=api.endpoint)
    cluster.update("api", image="app:2", endpoint=web.endpoint)
    cluster.run(20)
    assert stage.images("web") == stage.images("api") == ["app:2"]


def test_two_services_that_outgrow_their_node_together_both_run_on():
    stage = Staged("nodes n1; create web memory=3000; create api memory=3000; run 1")
    stage.play("update web memory=6000 image=app:2; update api memory=6000 image=app:2; run 20")
    assert stage.images("web") == stage.images("api") == ["app:1"]


def test_slots_without_a_place_run_on_and_hold_up_no_others():
    stage = Staged("nodes n1 n2; create web replicas=4 max-replicas-per-node=2; run 1; drain n1; run 1")
    stage.play("update web image=app:2; run 60")
    placed = sorted((task.node_id, task.spec.container.image) for task in stage.cluster.running("web"))
    assert placed == [("n1", "app:1"), ("n1", "app:1"), ("n2", "app:2"), ("n2", "app:2")]


@pytest.mark.parametrize("change", ["memory=9000", "on-failure=pause"], ids=["no place", "no image"])
def test_a_restart_of_the_old_task_keeps_its_release(change):
    stage = Staged(f"nodes n1; broken typo rejected; create web; run 1; update web image=typo {change}; run 1")
    before = stage.running_ids()
    request = UpdateServiceRequest(id="web", command="COMMAND_RESTART", task_ids=["web.1"])
    with closing(asyncio.new_event_loop()) as loop:
        Manager(stage.cluster, loop).request(request)
    stage.play("run 20")
    assert stage.images() == ["app:1"]
    assert stage.running_ids() != before


@pytest.mark.parametrize("meanwhile", ["run", "update web image=app:3 depends=absent:healthy; run"])
def test_an_old_task_that_crashes_while_its_successor_has_no_place_comes_back(meanwhile):
    stage = Staged("nodes n1; create web; run 1; update web image=app:2 memory=9000; run 1")
    stage.play(f"{meanwhile}; end web.1; run 20")
    assert stage.images() == ["app:1"]


def test_a_drain_waits_for_an_image_and_says_so():
    stage = Staged("nodes n1 n2; create web; run 1; broken app:1 rejected; drain n1; run 1")
    assert stage.cluster.nodes_of("web") == ["n1"]
    assert "its replacement failed" in drain_verdict(stage.cluster.snapshot, "n1", lambda _: True).reason
    stage.play("broken app:1 ok; run 20")
    assert stage.cluster.nodes_of("web") == ["n2"]
