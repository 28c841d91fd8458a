"""The Python client reads a lone string as one name, and refuses names that would have no effect."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.client import Client
from swarm_api.compose import ComposeError
from swarm_api.control_pb2 import StackChange
from swarm_api.project import deploy, load

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


@pytest.fixture
def client(cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text("name: shop\nservices: {web: {image: web}}")
    assert swarm("up").code == 0
    with Client.connect() as connected:
        yield connected


def test_a_string_is_one_file(tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text("services: {web: {image: web}}")
    assert list(load(str(file)).services) == ["web"]


def test_a_string_is_one_service_to_change(client: Client) -> None:
    assert [service.name for service in client.services.change("stop", "shop_web").services] == ["shop_web"]


def test_a_string_is_one_service_to_recreate(client: Client) -> None:
    changes = deploy(client, load(["compose.yaml"]), recreate="web").changes
    assert [change.name for change in changes if change.action == StackChange.ACTION_RECREATED] == ["shop_web"]


@pytest.mark.parametrize("name", ["webb", "shop_web"])
def test_recreating_an_unknown_service_is_refused(client: Client, name: str) -> None:
    with pytest.raises(ComposeError, match=f"no service '{name}' to recreate"):
        deploy(client, load(["compose.yaml"]), recreate=["web", name])
