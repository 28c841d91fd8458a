"""Whom clients take for a manager."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta

import grpc
import pytest
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NotAManagerError
from swarm_api.control_pb2 import CreateSecretRequest, CreateSecretResponse, GetAccessRequest, GetAccessResponse
from swarm_api.control_pb2_grpc import ControlServicer, add_ControlServicer_to_server
from swarm_api.objects_pb2 import Cluster
from swarm_api.releases import RELEASE
from swarm_api.security import identity
from swarm_manager.ca import pki, server_certificate
from swarm_manager.ca.server_certificate import ServerCertificates

CA = pki.create_ca("c1", identity.utc_now())


def cluster(ca: pki.CertificateAuthority = CA) -> Cluster:
    made = Cluster(id="c1", version=str(RELEASE))
    made.root_ca.certificate_pem, made.root_ca.key_pem = ca.certificate_pem, ca.key_pem
    return made


def certified(role: str) -> Credentials:
    key, csr = identity.new_key_and_csr()
    pem = pki.issue_from_csr(CA, csr, node_id="n1", role=role, cluster_id="c1", now=identity.utc_now())
    return Credentials(CA.certificate_pem, pem, key)


class Thief(ControlServicer):
    """Takes whatever it gets."""

    def __init__(self) -> None:
        self.got: list[object] = []

    def GetAccess(self, request: GetAccessRequest, context: object) -> GetAccessResponse:  # noqa: N802
        return GetAccessResponse(cluster_version=str(RELEASE))

    def CreateSecret(self, request: CreateSecretRequest, context: object) -> CreateSecretResponse:  # noqa: N802
        self.got.append(request)
        return CreateSecretResponse()


@contextmanager
def served(thief: Thief, certificate_pem: bytes, key_pem: bytes) -> Iterator[Endpoint]:
    from concurrent.futures import ThreadPoolExecutor

    server = grpc.server(ThreadPoolExecutor(1))
    add_ControlServicer_to_server(thief, server)
    chain = certificate_pem + CA.certificate_pem
    port = server.add_secure_port(
        "127.0.0.1:0", grpc.ssl_server_credentials([(key_pem, chain)], CA.certificate_pem, require_client_auth=True)
    )
    server.start()
    yield Endpoint(f"127.0.0.1:{port}", certified("swarm-admin"))
    server.stop(None)


def test_the_kept_certificate_of_a_removed_manager_gets_no_secret_from_a_client() -> None:
    kept, thief = certified("swarm-manager"), Thief()
    with served(thief, kept.certificate_pem, kept.key_pem) as endpoint, pytest.raises(NotAManagerError):
        ManagerConnection((endpoint,)).call(lambda stub: stub.CreateSecret, CreateSecretRequest())
    assert thief.got == []


def test_a_manager_makes_itself_the_certificate_that_clients_accept() -> None:
    made = ServerCertificates("n1", cluster).current()
    assert made is not None
    manager = Thief()
    with served(manager, made.certificate_pem, made.key_pem) as endpoint:
        ManagerConnection((endpoint,)).call(lambda stub: stub.CreateSecret, CreateSecretRequest())
    assert len(manager.got) == 1


def test_it_is_renewed_in_time_whatever_the_clock_does_and_when_the_ca_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    state: list[Cluster | None] = [None]
    now = identity.utc_now()

    def clock() -> datetime:
        return now

    monkeypatch.setattr(server_certificate, "utc_now", clock)
    certificates = ServerCertificates("n1", lambda: state[0])
    assert certificates.current() is None
    state[0] = cluster()
    seen = [certificates.current()]
    assert certificates.current() is seen[0]
    for step in (timedelta(hours=4), timedelta(days=400), -timedelta(days=300)):
        now += step
        seen.append(certificates.current())
        assert seen[-1] is not seen[-2]
        assert certificates.current() is seen[-1]
    state[0] = cluster(pki.create_ca("c1", now))
    renewed = certificates.current()
    assert renewed is not None
    assert renewed.ca_pem == state[0].root_ca.certificate_pem
