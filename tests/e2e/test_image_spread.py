"""Images from node to node. `scripts/soak images` has the faults that take longer, and other engines."""

import pytest
from swarm_api.defaults import TRANSFER_PORT

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.random_layers import make_image
from testbed.swarm import Swarm
from tests.e2e.image_stores import STORES, hosts_with
from tests.e2e.spreading import logged, outcome, run_on

pytestmark = pytest.mark.soak


@pytest.fixture(scope="module", params=STORES)
def hosts(request: pytest.FixtureRequest, testbed: Testbed) -> list[Host]:
    return hosts_with(testbed, request.param, 5)


def test_a_task_gets_the_missing_layers_from_the_only_node_that_has_its_image(swarm: Swarm) -> None:
    *_, holder, reader = swarm.hosts
    make_image(holder, "lonely:1", 1, 2)
    before = len(logged(reader, "layer received"))
    run_on(swarm, reader, "lonely", "lonely:1")
    assert outcome(swarm, "lonely") == "running"
    assert swarm.cli("exec", "lonely", "cat", "/name").stdout == f"lonely:1 of {holder.name}"
    assert [line["node"] for line in logged(reader, "layer received")[before:]] == [holder.name] * 2
    swarm.wait(lambda: f":{TRANSFER_PORT} " not in holder.run(["ss", "-ltn"]).stdout, "the end of the offer", 60)
    rules = holder.run(["nft", "list", "chain", "ip", "sw_guard", "input"]).stdout.splitlines()
    assert [rule for rule in rules if "ct count over" in rule and str(TRANSFER_PORT) in rule]


def test_a_manager_relays_where_the_port_is_closed_and_its_copy_beats_a_workers(swarm: Swarm) -> None:
    _, manager, _, liar, reader = swarm.hosts
    make_image(manager, "walled:1", 2)
    make_image(liar, "walled:1", 0)
    rule = ["INPUT", "-p", "tcp", "--dport", str(TRANSFER_PORT), "-j", "REJECT"]
    manager.run(["iptables", "-w", "-I", *rule])
    run_on(swarm, reader, "walled", "walled:1")
    assert outcome(swarm, "walled") == "running"
    assert swarm.cli("exec", "walled", "cat", "/name").stdout == "walled:1 of n2"
    assert "n2" in {line["node"] for line in logged(reader, "transfer interrupted")}
    manager.run(["iptables", "-w", "-D", *rule])


def test_an_image_that_has_never_travelled_is_listed_and_run_by_its_id(swarm: Swarm) -> None:
    *_, holder, reader = swarm.hosts
    make_image(holder, "numbered:1", 0)
    image_id = holder.engine.config_digest("numbered:1")
    assert [image["id"] for image in swarm.ask("image", "ls", "numbered")["images"]] == [image_id]
    run_on(swarm, holder, "by-digits", image_id.removeprefix("sha256:")[:12])
    run_on(swarm, reader, "by-id", image_id)
    for service in ("by-digits", "by-id"):
        assert outcome(swarm, service) == "running"
        assert swarm.cli("exec", service, "cat", "/name").stdout == f"numbered:1 of {holder.name}"


def test_a_task_says_where_its_image_was_looked_for(swarm: Swarm) -> None:
    run_on(swarm, swarm.hosts[4], "lost", "nowhere:1")
    said = outcome(swarm, "lost")
    assert "could not be pulled" in said and "it is not on n1, n2, n3" in said


def test_images_are_pushed_listed_and_removed(swarm: Swarm) -> None:
    *_, laptop = swarm.hosts[:3]
    make_image(laptop, "pushed:1", 1)
    make_image(laptop, "pushed:2", 1)
    assert swarm.cli("image", "push", "pushed:1", "pushed:2", host=laptop).stderr.count("has it") == 10
    listed = swarm.ask("image", "ls", "pushed")["images"]
    assert [(one["name"], len(one["nodes"])) for one in listed] == [("pushed:1", 5), ("pushed:2", 5)]
    assert {one["images"][0]["id"] for one in swarm.ask("image", "inspect", "pushed:1")} == {listed[0]["id"]}
    swarm.cli("service", "create", "--name", "old", "--init", "pushed:1", "sleep", "3600")  # its container stays
    swarm.cli("service", "update", "--image", "busybox:local", "old")
    usage = swarm.ask("system", "df")["nodes"][0]
    assert usage["disk_bytes"] > usage["free_bytes"] > 0 and usage["images_bytes"] > usage["reclaimable_bytes"] > 0
    assert all(int(node["description"]["disk"]["free_bytes"]) for node in swarm.nodes())
    swarm.cli("image", "prune", "--yes")
    assert [host for host in swarm.hosts if "pushed:2" in host.engine.images()] == [laptop], "made there by hand"
    assert "by an earlier version" in swarm.cli("image", "rm", "pushed:1", check=False).stderr
    assert swarm.cli("image", "rm", "--force", "pushed:1").stdout.count("Removed") == 5
    assert not any("pushed:1" in host.engine.images() for host in swarm.hosts)
