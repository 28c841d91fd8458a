import pytest
from swarm_api.client import Client

from tests.unit.cli.deploys.plain_project import PlainProject


@pytest.fixture
def empty(cluster, swarm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return PlainProject(cluster, swarm)


@pytest.fixture
def shop(empty):
    assert empty.up("1").code == 0
    return empty


@pytest.fixture
def client(cluster):
    with Client.connect() as connected:
        yield connected
