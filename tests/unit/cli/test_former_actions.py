"""The functions of `swarm_cli.actions` in release 0.2 do what they did."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.client.errors import NotConvergedError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_cli.actions.build_images import Builder
from swarm_cli.actions.provide_images import provide_images
from swarm_cli.actions.push_images import push_images
from swarm_cli.actions.rebalance import tasks_left, wait_drained
from swarm_cli.actions.wait import Wait
from swarm_cli.errors import CliError, InputError
from swarm_cli.session import Session

from tests.unit.cli.conftest import Program, Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


@pytest.fixture
def session(cluster: ServedCluster) -> Iterator[Session]:
    opened = Session()
    with opened.client:
        yield opened


def test_a_drain_is_awaited(cluster: ServedCluster, swarm: Run, session: Session) -> None:
    swarm("service", "create", "-d", "--name", "web", "--update-order", "start-first", "nginx")
    node = cluster.node("n1")
    assert tasks_left(session.client, node) == ["web.1"]
    swarm("node", "drain", "n1")
    with pytest.raises(NotConvergedError, match=r"n1: 1 task left: web.1 \(No suitable node"):
        wait_drained(session, node, Wait(timeout_s=0.001))
    cluster.add_node("n2")
    wait_drained(session, node, Wait())
    assert not tasks_left(session.client, node)


def test_a_push_raises_the_former_error(session: Session, program: Program) -> None:
    program("docker", "exit 1")
    with pytest.raises(CliError, match="has no image web:1"):
        push_images(session, ["web:1"])


def test_images_are_built_only_if_that_is_wanted(session: Session, tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {build: .}}")
    project = load([str(file)])
    provide_images(session, convert(project, "shop"), Builder(), build=False)
    with pytest.raises(InputError, match="Dockerfile"):
        provide_images(session, convert(project, "shop"), Builder(), build=True)
