"""The functions of `swarm_cli.actions` in release 0.2 do what they did."""

from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from swarm_api.client.errors import NotConvergedError
from swarm_api.client.registries import Registries
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.specs_pb2 import ServiceSpec
from swarm_cli.actions.build_images import Builder
from swarm_cli.actions.deploy import remove
from swarm_cli.actions.pin_images import Pins
from swarm_cli.actions.provide_images import provide_images
from swarm_cli.actions.push_images import push_images
from swarm_cli.actions.rebalance import tasks_left, wait_drained
from swarm_cli.actions.scale import scale_one
from swarm_cli.actions.volumes import remove_volume
from swarm_cli.actions.wait import Wait, name_if_down
from swarm_cli.commands.service_running import change
from swarm_cli.errors import CliError, InputError
from swarm_cli.local.build_context import base_images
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


def test_a_stack_is_scaled_stopped_and_removed(cluster: ServedCluster, swarm: Run, session: Session, tmp_path: Path):
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: nginx}}")
    swarm("-p", "shop", "-f", str(file), "up")
    with click.Context(click.Command("program"), obj=session):
        scaled = scale_one("shop_web", 2)
        assert scaled.spec.replicated.replicas == 2
        assert change(("shop_web",), "stop") == [scaled.id]
        remove(session, "shop", detach=False, timeout_s=60)
    assert not session.client.services.of_stack("shop")
    assert name_if_down(session, cluster.node("n1").id) == ""


def test_a_volume_is_removed(swarm: Run, session: Session):
    swarm("volume", "create", "data")
    remove_volume(session, "data")
    assert not session.client.volumes.list()


def test_an_image_is_pinned_noted_and_forgotten(session: Session, monkeypatch: pytest.MonkeyPatch):
    old, new = (f"sha256:{digit * 64}" for digit in "12")
    monkeypatch.setattr(Registries, "resolve", lambda *_: new)
    spec = ServiceSpec(annotations={"name": "web"}, task={"container": {"image": "shop:1"}})
    Pins(session).pin(spec)
    assert spec.task.container.image_pin.endswith(new)
    Pins(session).note("web", "shop:1", old)
    Pins(session).renew_note(spec)
    assert Pins(session).noted("web", "shop:1") == new
    Pins(session).forget("web")
    assert not Pins(session).noted("web", "shop:1")


def test_base_images_are_read():
    assert base_images("ARG V=1\nFROM node:$V AS build\nFROM build", {"V": "2"}) == {"node:2"}
