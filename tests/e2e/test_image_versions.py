"""All tasks of a service run one image, and it is the one that the user last provided or went back to."""

from pathlib import Path

import pytest
from swarm_api.images.image_names import pinned_name

from testbed.cluster import Testbed
from testbed.images.random_layers import make_image
from testbed.registry import Registry
from testbed.swarm import Swarm
from tests.e2e.conftest import formed
from tests.e2e.image_stores import STORES, hosts_with
from tests.e2e.spreading import outcome
from tests.e2e.test_builds import Project


@pytest.fixture(scope="module", params=STORES)
def swarm(request: pytest.FixtureRequest, testbed: Testbed) -> Swarm:
    return formed(hosts_with(testbed, request.param, 2), managers=1)


def test_a_tag_that_moves_changes_tasks_only_with_a_deploy(swarm: Swarm, tmp_path: Path) -> None:
    project, manager = Project(swarm, tmp_path / "moving"), swarm.hosts[0]
    for version in ("moving:1", "moving:2"):
        make_image(manager, version, 0)
    project.write("n1", image="moving")
    manager.run(["docker", "tag", "moving:1", "moving"])
    project.cli("up")
    manager.run(["docker", "tag", "moving:2", "moving"])
    swarm.cli("image", "push", "moving")
    project.cli("service update --constraint-rm node.hostname==n1 --replicas 2 moving_web")
    assert project.read("/name") == {"n1": "moving:1 of n1", "n2": "moving:1 of n1"}
    project.write("n2", image="moving")
    project.cli("up")
    assert project.read("/name")["n2"] == "moving:2 of n1"


def test_the_registry_stands_in_for_a_managers_lost_copy(swarm: Swarm, tmp_path: Path) -> None:
    manager = swarm.hosts[0]
    registry = Registry(manager, 5000, tmp_path)
    registry.start(tls=True)
    registry.be_trusted_by(swarm.hosts)
    make_image(manager, name := f"{registry.address}/lost:1", 0)
    manager.run(["docker", "push", name])
    image_id = manager.engine.config_digest(name)
    flags = ("--replicas", "0", "--init", "--restart-condition", "none", "--constraint", "node.hostname==n2")
    swarm.cli("node", "update", "--availability", "drain", "n2")  # so that it gets no spare copy
    swarm.cli("service", "create", "--name", "lost", *flags, name, "sleep", "3600")
    manager.run(["docker", "rmi", name])
    swarm.cli("node", "update", "--availability", "active", "n2")
    swarm.cli("service", "scale", "--detach", "lost=1")
    assert outcome(swarm, "lost") == "running"
    assert swarm.cli("exec", "lost", "cat", "/name").stdout == f"{name} of n1"
    assert pinned_name(name, image_id) in [container["Image"] for container in swarm.hosts[1].engine.containers()]
    leftover = swarm.hosts[1].run(["docker", "rmi", f"{name.removesuffix(':1')}@{image_id}"], check=False)
    assert "No such image" in leftover.stderr
