"""Keeping a context's certificate when the cluster's CA is replaced.

With each answer, managers say which CA certificates a person should trust.  When the context has others, it gets a new
certificate for its key, and the CA certificates with it.  The key stays, so that the files can be replaced one by one:
whichever of them are new after a crash, the context can be used.
"""

from swarm_api.ca_pb2 import RenewUserCertificateRequest
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.access import Context, Credentials, Endpoint
from swarm_api.client.channel import ManagerConnection
from swarm_api.files.atomic_file import write_private
from swarm_api.ids import new_id
from swarm_api.security.trust_digest import trust_digest


def is_outdated(connection: ManagerConnection) -> bool:
    """Whether the manager that answered last wants the caller to trust other CA certificates."""
    endpoint = connection.endpoint
    if not connection.trusted_ca or endpoint.credentials is None:
        return False
    return trust_digest(endpoint.credentials.ca_pem) != connection.trusted_ca


def renew(connection: ManagerConnection, context: Context) -> tuple[Endpoint, ...]:
    """Replace the context's certificate, and return its endpoints; ClientError or OSError when that fails."""
    from swarm_api.security.identity import make_csr  # slow to import, and rarely needed

    old = context.credentials()
    request = RenewUserCertificateRequest(csr_pem=make_csr(old.key_pem), request_id=new_id())
    issued = connection.call_on(lambda channel: CaStub(channel).RenewUserCertificate, request)
    write_private(context.folder / "ca.crt", issued.ca_pem)
    write_private(context.folder / "client.crt", issued.certificate_pem)
    renewed = Credentials(issued.ca_pem, issued.certificate_pem, old.key_pem)
    return tuple(Endpoint(endpoint.address, renewed) for endpoint in connection.endpoints)
