"""How a node gets back into its own cluster when it cannot by itself.

    its managers moved         `remote_addresses` says where they are; one of them must prove that it is a manager of
                               this cluster
    its own address changed    `advertise_address` is the new one; the node's manager, if it runs one, tells the others.
                               Often address_watch.py finds the new address by itself
    its certificate expired    with a join token, the old certificate and a proof of its key, a manager issues a new one
                               for the same node; if those of all managers expired, a manager issues its own
                               (`from_own_data`)

`prepare` checks everything that may fail and changes nothing; `NewIdentity.save` then changes the files.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from swarm_api._kept_data import Progress, issuer_progress
from swarm_api.addresses import join_address, split_address
from swarm_api.ca_pb2 import ReissueNodeCertificateRequest
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.probe import ProbeOutcome, probe
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import RejoinRequest
from swarm_api.security.identity import CertificateError, NodeCredentials, new_key_and_csr
from swarm_api.security.reissue_proof import prove

from swarm_worker.errors import JoinError, NodeStateError
from swarm_worker.node.addresses import check_advertised, complete, data_path_address, own_address
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.join import CONNECT_S, ISSUE_S, ask_with_token, parse_token
from swarm_worker.node.storage import NodeStore


@dataclass(frozen=True, slots=True)
class NewIdentity:
    """The node's new files; without credentials, the present ones stay."""

    node: NodeFile
    credentials: NodeCredentials | None = None
    demoted_by: Progress | None = None  # if they make a manager a worker: how far the leader was that issued them

    def save(self, store: NodeStore) -> None:
        """Replace the node's files."""
        if self.credentials is not None:
            self.credentials.save(store.node_dir)
        store.save_node(self.node)


async def prepare(identity: NodeIdentity, request: RejoinRequest) -> NewIdentity:
    """The identity that the request asks for. JoinError or NodeStateError says why it is impossible."""
    addresses = tuple(complete(address, "manager address") for address in request.remote_addresses)
    node = await asyncio.to_thread(_at_address, identity.node, request)
    if request.from_own_data:
        if not identity.node.is_manager:
            raise NodeStateError(
                "--from-own-data is for a manager, which has the CA's key; this node is a worker: bring a manager back "
                "first, then use --token here."
            )
        return NewIdentity(node.with_managers(addresses or node.managers))
    if request.token:
        return await _with_token(identity, node, request.token, addresses)
    if expired := identity.expiry_error():
        raise NodeStateError(expired)
    others = [address for address in addresses if address != node.advertise_address]
    if others:
        await _check_managers(identity, others)
    elif not (request.advertise_address or request.listen_address or request.data_path_address):
        raise NodeStateError("There is nothing to change: give a manager's address, --advertise-address or --token.")
    return NewIdentity(node.with_managers(addresses or node.managers))


# ------------------------------------------------------------------------------------------------ addresses


def _at_address(node: NodeFile, request: RejoinRequest) -> NodeFile:
    """The node at the requested addresses; a manager that listened only at its old address listens at the new one."""
    advertise, listen = node.advertise_address, node.listen_address
    if request.advertise_address:
        advertise = own_address(request.advertise_address, "advertise address")
        check_advertised(advertise, may_be_forwarded=bool(request.listen_address or node.listen_address))
        host = split_address(advertise)[0]
        if listen and split_address(listen)[0] == split_address(node.advertise_address)[0]:
            listen = join_address(host, split_address(listen)[1])
    if request.listen_address:
        listen = own_address(request.listen_address, "listen address")
    if request.data_path_address:
        node = replace(
            node, data_path_address=data_path_address(request.data_path_address, may_be_forwarded=bool(listen))
        )
    return replace(node, advertise_address=advertise, listen_address=listen)


async def _check_managers(identity: NodeIdentity, addresses: Sequence[str]) -> None:
    """Raise JoinError unless one of these is a manager of this node's cluster that admits it, leader or not."""
    own = identity.credentials
    credentials = Credentials(own.ca_pem, own.certificate_pem, own.key_pem)
    refusals = []
    for address in addresses:
        found = await asyncio.to_thread(probe, Endpoint(address, credentials), CONNECT_S)
        if found.outcome is ProbeOutcome.ANSWERS:
            return
        refusals.append(f"{address} {found.outcome.value}")
    raise JoinError(f"No manager of this node's cluster was found: {', '.join(refusals)}.")


# --------------------------------------------------------------------------------------------- certificate


async def _with_token(
    identity: NodeIdentity, node: NodeFile, token_text: str, addresses: tuple[str, ...]
) -> NewIdentity:
    token = parse_token(token_text)
    key_pem, csr_pem = new_key_and_csr()
    old = identity.credentials
    request = ReissueNodeCertificateRequest(
        csr_pem=csr_pem, old_certificate_pem=old.certificate_pem, signature=prove(old.key_pem, csr_pem)
    )
    _, answer = await ask_with_token(
        addresses or identity.node.managers,
        token,
        lambda channel: CaStub(channel).ReissueNodeCertificate(request, timeout=ISSUE_S),
        patience_s=ISSUE_S,
    )
    credentials = NodeCredentials(answer.ca_pem, answer.certificate_pem, key_pem)
    try:
        role = credentials.identity().role
    except CertificateError as error:
        raise NodeStateError(f"The manager issued an unusable certificate: {error}.") from error
    known = (*addresses, *(peer.address for peer in answer.managers))
    node = replace(node, role=role, managers=tuple(dict.fromkeys(known)) or node.managers)
    is_demoted = identity.node.is_manager and not node.is_manager
    return NewIdentity(node, credentials, issuer_progress(answer) if is_demoted else None)
