"""Whether the cluster of a backup still runs, so that its restore would be a second one.

Each manager of the backup is asked, all at once, with a certificate from the backup's CA. A machine that is silent, or
belongs to another cluster, counts for nothing, and neither does a manager without a quorum. A manager of this cluster
that cannot be asked counts as living: a rehearsal can go live, but what a second cluster has done cannot be undone.
"""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import grpc
from cryptography.x509.oid import NameOID
from swarm_api.addresses import split_address
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.channel import open_channel
from swarm_api.client.errors import LEADER_ADDRESS
from swarm_api.control_pb2 import GetInfoRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.naming import MANAGER_SERVER_NAME
from swarm_api.objects_pb2 import Cluster, Node
from swarm_api.security.identity import CertificateError, identify, load_certificate

from swarm_manager.ca import pki
from swarm_manager.ca.issue import manager_credentials
from swarm_manager.ca.rotation import trusted
from swarm_manager.core.state.snapshot import View

_CONNECT_TIMEOUT_S = 3.0
_ANSWER_TIMEOUT_S = 10.0  # a manager without a quorum says so within a few seconds


def living_manager(state: View, cluster: Cluster) -> Node | None:
    """Return a manager of the backup that still answers as one of this cluster, with a quorum."""
    managers = [node for _, node in sorted(state.nodes.items()) if node.manager_address]
    if not managers:
        return None
    with ThreadPoolExecutor(len(managers)) as pool:
        answers = list(pool.map(partial(_is_living, cluster), managers))
    return next((node for node, is_living in zip(managers, answers, strict=True) if is_living), None)


def _is_living(cluster: Cluster, manager: Node) -> bool:
    try:
        certificate_pem = _certificate_at(manager.manager_address)
        subject = load_certificate(certificate_pem).subject
    except (OSError, ValueError, CertificateError):
        return False
    if [name.value for name in subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)] != [cluster.id]:
        return False
    try:
        identify(certificate_pem, trusted(cluster.root_ca))
    except CertificateError:
        return True  # the cluster has replaced its CA since the backup, and would not admit us
    return _has_quorum(cluster, manager)


def _certificate_at(address: str) -> bytes:
    """Return the certificate that the address shows, whoever has signed it. Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    with (
        socket.create_connection(split_address(address), _CONNECT_TIMEOUT_S) as connection,
        context.wrap_socket(connection, server_hostname=MANAGER_SERVER_NAME) as secured,
    ):
        return ssl.DER_cert_to_PEM_cert(secured.getpeercert(binary_form=True) or b"").encode()


def _has_quorum(cluster: Cluster, manager: Node) -> bool:
    ca = pki.CertificateAuthority(cluster.root_ca.certificate_pem, cluster.root_ca.key_pem)
    own = manager_credentials(cluster, ca, manager.id, trusted(cluster.root_ca))
    endpoint = Endpoint(manager.manager_address, Credentials(own.ca_pem, own.certificate_pem, own.key_pem))
    with open_channel(endpoint, connect_timeout_s=_ANSWER_TIMEOUT_S) as channel:
        try:
            return bool(ControlStub(channel).GetInfo(GetInfoRequest(stale=True), timeout=_ANSWER_TIMEOUT_S).leader_id)
        except grpc.RpcError as error:
            trailers: Any = error.trailing_metadata() or ()
            names_leader = any(key == LEADER_ADDRESS for key, _ in trailers)
            # A manager denies a caller only when a quorum has confirmed its state (rpc/freshness.py).
            is_denied = error.code() is grpc.StatusCode.PERMISSION_DENIED
            return names_leader or is_denied or error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
