"""A git server on loopback that this process trusts."""

import pytest

from testbed.git_server import GitServer


@pytest.fixture(scope="package")
def running_server(tmp_path_factory):
    with GitServer(tmp_path_factory.mktemp("git")) as server:
        yield server


@pytest.fixture
def server(running_server, monkeypatch):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(running_server.ca_file))
    monkeypatch.setenv("no_proxy", running_server.address)
    running_server.clear()
    return running_server
