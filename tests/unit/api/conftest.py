"""A cluster's certificates, and managers that answer over mutual TLS."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import grpc
import pytest
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.security.identity import ROLE_ADMIN, ROLE_SERVER, new_key_and_csr, utc_now
from swarm_manager.ca.pki import create_ca, issue_from_csr

from tests.ports import free_port
from tests.unit.served_cluster import ServedCluster, Server


@dataclass
class Authority:
    """A cluster's CA, as far as tests need it."""

    cluster_id: str = "cluster1"
    created: datetime = field(default_factory=utc_now)
    _ca: object = field(init=False)

    def __post_init__(self) -> None:
        self._ca = create_ca(self.cluster_id, self.created)

    def credentials(self, role: str = ROLE_ADMIN) -> Credentials:
        """A certificate of this role."""
        key, csr = new_key_and_csr()
        certificate = issue_from_csr(
            self._ca, csr, node_id="someone", role=role, cluster_id=self.cluster_id, now=utc_now()
        )
        return Credentials(self._ca.certificate_pem, certificate, key)

    def server_credentials(self) -> grpc.ServerCredentials:
        """What a manager of this cluster serves with."""
        mine = self.credentials(ROLE_SERVER)
        return grpc.ssl_server_credentials(
            [(mine.key_pem, mine.certificate_pem)], root_certificates=mine.ca_pem, require_client_auth=True
        )


@dataclass(frozen=True)
class Manager:
    """A manager of a cluster, at an address."""

    cluster: ServedCluster
    address: str
    server: Server


Start = Callable[..., Manager]


@pytest.fixture(scope="session")
def authority() -> Authority:
    return Authority()


@pytest.fixture
def start(authority: Authority) -> Iterator[Start]:
    """Start managers over mutual TLS; all are stopped at the end."""
    managers: list[Manager] = []

    def begin(cluster: ServedCluster | None = None, of: Authority = authority) -> Manager:
        served, address = cluster or ServedCluster(), f"127.0.0.1:{free_port()}"
        managers.append(Manager(served, address, Server(served, address, of.server_credentials())))
        return managers[-1]

    yield begin
    for manager in managers:
        manager.server.stop()


@pytest.fixture
def endpoints(authority: Authority) -> Callable[..., tuple[Endpoint, ...]]:
    """Endpoints at addresses, with an admin's certificate."""
    credentials = authority.credentials()
    return lambda *addresses: tuple(Endpoint(address, credentials) for address in addresses)


@pytest.fixture
def local(tmp_path: Path) -> Iterator[tuple[ServedCluster, Endpoint]]:
    """A manager at a local socket."""
    cluster, address = ServedCluster(), f"unix:{tmp_path}/manager.sock"
    server = Server(cluster, address)
    yield cluster, Endpoint(address)
    server.stop()
