"""The client's requests about the certificates of routes."""

from collections.abc import Collection

from swarm_api import certificates_pb2 as api
from swarm_api.certificates_pb2_grpc import CertificatesStub
from swarm_api.client.channel import ManagerConnection
from swarm_api.ids import new_id
from swarm_api.route_certificates_pb2 import AcmeConfig

_CA_BUDGET_S = 40.0


class Certificates:
    """Where the certificates of routes come from. The list of routes has their status."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def root(self) -> str:
        """Return the root of the certificates that the cluster issues for routes, as PEM."""
        request = api.GetRouteCaRequest()
        return self._connection.call_on(lambda channel: CertificatesStub(channel).GetRouteCa, request).certificate_pem

    def acme(self) -> api.GetAcmeResponse:
        """Return the settings of ACME."""
        return self._connection.call_on(lambda channel: CertificatesStub(channel).GetAcme, api.GetAcmeRequest())

    def set_acme(
        self,
        config: AcmeConfig | None,
        *,
        accept_terms: bool = False,
        eab_kid: str = "",
        eab_key: str = "",
        keep: Collection[str] = (),
    ) -> None:
        """Register with an ACME CA and replace the settings but for the fields in `keep`; None turns ACME off."""
        request = api.SetAcmeRequest(
            config=config, accept_terms=accept_terms, eab_kid=eab_kid, eab_key=eab_key, keep=keep, request_id=new_id()
        )
        self._connection.call_on(lambda channel: CertificatesStub(channel).SetAcme, request, _CA_BUDGET_S)

    def renew(self, host: str) -> None:
        """Have the leader replace a host's certificate in the background."""
        request = api.RenewRouteCertificateRequest(host=host, request_id=new_id())
        self._connection.call_on(lambda channel: CertificatesStub(channel).RenewRouteCertificate, request)
