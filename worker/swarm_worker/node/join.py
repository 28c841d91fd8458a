"""How a machine becomes a node: with a join token, at any manager's address.

The joiner first reads the manager's certificate chain over a connection that it does not trust and sends nothing on.
It continues only if the chain's CA has the digest in the token, over TLS that trusts this CA alone, with a certificate
derived from the token's secret. The token does not name its role: the joiner tries the worker's certificate, then the
manager's; after a rotation of the token the manager refuses both.
"""

import asyncio
import socket
import ssl
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import TypeVar

import grpc
from swarm_api.ca_pb2 import IssueNodeCertificateRequest, IssueNodeCertificateResponse
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.manager_channel import is_retried
from swarm_api.client.probe import ProbeOutcome, probe
from swarm_api.client.server_chain import read_chain
from swarm_api.ids import new_id
from swarm_api.node_file import NodeFile
from swarm_api.security.identity import (
    JOINER_MANAGER,
    JOINER_WORKER,
    ROLE_SERVER,
    CertificateError,
    NodeCredentials,
    ca_digest,
    identify,
    joiner_leaf,
    load_certificate,
    new_key_and_csr,
    utc_now,
)
from swarm_api.security.join_token import JoinToken, TokenError
from swarm_api.types_pb2 import NodeAvailability

from swarm_worker.doctor.catalogue import in_a_refusal
from swarm_worker.doctor.system import clock_before_certificate
from swarm_worker.errors import JoinError, NodeStateError
from swarm_worker.manager_link.channels import open_channel, reason_of

CONNECT_S = 4.0
ISSUE_S = 15.0  # long enough for an election
_JOIN_S = 40.0  # and for a thousand machines that asked just before
_PAUSE_S = 0.5
_ANY_CLOCK = timedelta(days=365)  # a machine whose clock is wrong must get far enough to learn that


T = TypeVar("T")
#: Calls to a manager on a channel.
Call = Callable[[grpc.aio.Channel], Awaitable[T]]


@dataclass(frozen=True, slots=True)
class Issued:
    """What a joining machine received: it is a node from now on."""

    answer: IssueNodeCertificateResponse
    credentials: NodeCredentials
    manager: str  # the address that answered

    def node_file(self, advertise_address: str, listen_address: str, data_path_address: str) -> NodeFile:
        """Who this machine is now; NodeStateError when the certificate is not a node's."""
        try:
            role = self.credentials.identity().role
        except CertificateError as error:
            raise NodeStateError(f"The manager at {self.manager} issued an unusable certificate: {error}.") from error
        managers = tuple(peer.address for peer in self.answer.managers) or (self.manager,)
        return NodeFile(
            self.answer.node_id,
            self.answer.cluster_id,
            role,
            advertise_address,
            listen_address,
            managers,
            data_path_address,
        )


class NotTriedError(JoinError):
    """This manager could not be asked; another one may answer."""


class _NoLeaderError(NotTriedError):
    """This manager is of the cluster, but no leader has answered through it."""


class EarlyClockError(JoinError):
    """By this machine's clock, the manager's certificate is not valid yet."""

    def __init__(self, valid_in_s: float) -> None:
        self.check = clock_before_certificate(valid_in_s)
        super().__init__(in_a_refusal(self.check))


async def join(
    token_text: str,
    addresses: Sequence[str],
    hostname: str,
    availability: "NodeAvailability.ValueType",
    check: Call[None] | None = None,
) -> Issued:
    """Become a node at the first of `addresses` (`host:port`) that can be reached. JoinError says why that failed.

    `check` may raise it, before the cluster knows of this machine.
    """
    token = parse_token(token_text)
    key_pem, csr_pem = new_key_and_csr()
    request = IssueNodeCertificateRequest(
        csr_pem=csr_pem, availability=availability, hostname=hostname, request_id=new_id()
    )

    async def issue(channel: grpc.aio.Channel) -> IssueNodeCertificateResponse:
        if check:
            await check(channel)
        return await CaStub(channel).IssueNodeCertificate(request, timeout=_JOIN_S)

    manager, answer = await ask_with_token(addresses, token, issue, patience_s=_JOIN_S)
    return Issued(answer, NodeCredentials(answer.ca_pem, answer.certificate_pem, key_pem), manager)


def parse_token(text: str) -> JoinToken:
    """The join token in `text`; JoinError when it is not one."""
    try:
        return JoinToken.parse(text)
    except TokenError as error:
        raise JoinError(error.sentence) from error


async def ask_with_token(
    addresses: Sequence[str], token: JoinToken, call: Call[T], *, patience_s: float = 0
) -> tuple[str, T]:
    """(address, response) of the first manager that answers; JoinError says why none does.

    The managers prove that they are of the token's cluster before they see anything that is derived from the token.
    Once one of them lacks only a leader, all are asked again for `patience_s`. A wrong address fails at once.
    """
    deadline = time.monotonic() + patience_s
    awaits_leader = False
    while True:
        refusals = []
        for address in addresses:
            try:
                return address, await _ask(address, token, call)
            except NotTriedError as error:
                refusals.append(str(error))
                awaits_leader |= isinstance(error, _NoLeaderError)
        if not awaits_leader or time.monotonic() >= deadline:
            raise JoinError(" ".join(dict.fromkeys(refusals)) or "No manager's address is known: give HOST:PORT.")
        await asyncio.sleep(_PAUSE_S)


async def _ask(address: str, token: JoinToken, call: Call[T]) -> T:
    ca_pem = await asyncio.to_thread(read_ca, address, token)
    leaf = await asyncio.to_thread(_accepted_leaf, address, token, ca_pem)
    channel = open_channel(address, leaf)
    try:
        return await call(channel)
    except grpc.aio.AioRpcError as error:
        reason = f"The manager at {address} issued no certificate: {reason_of(error)}."
        raise (_NoLeaderError if is_retried(error) else JoinError)(reason) from error
    finally:
        await channel.close(None)


def read_ca(address: str, token: JoinToken | None) -> bytes:
    """The CA (PEM) of the cluster at `address`; JoinError unless it is the token's, if there is one. Blocks."""
    chain = _read_chain(address)
    try:
        for ca_pem in chain[1:]:
            if identify(chain[0], ca_pem).role == ROLE_SERVER:
                if token:
                    token.check_digest(ca_digest(ca_pem))
                begins = max(load_certificate(pem).not_valid_before_utc for pem in (chain[0], ca_pem))
                if begins > utc_now():
                    raise EarlyClockError((begins - utc_now()).total_seconds())
                return ca_pem
    except TokenError as error:  # or this manager has not heard yet that the CA was replaced
        raise NotTriedError(error.sentence) from error
    except CertificateError as error:
        raise NotTriedError(_not_a_manager(address)) from error
    raise NotTriedError(_not_a_manager(address))


def _accepted_leaf(address: str, token: JoinToken, ca_pem: bytes) -> NodeCredentials:
    """The certificate, for the one role or the other, that the manager accepts."""
    for role in (JOINER_WORKER, JOINER_MANAGER):
        certificate_pem, key_pem = joiner_leaf(token.secret, role, utc_now(), _ANY_CLOCK)
        found = probe(Endpoint(address, Credentials(ca_pem, certificate_pem, key_pem)), CONNECT_S)
        if found.outcome is ProbeOutcome.ANSWERS:
            return NodeCredentials(ca_pem, certificate_pem, key_pem)
        if found.outcome is not ProbeOutcome.CERTIFICATE_REFUSED:
            raise NotTriedError(f"The manager at {address} {found.outcome.value} ({found.detail}).")
    raise JoinError(
        "The cluster refuses the join token: it was rotated or is wrong, or has ended; get the current one with "
        "'swarm-cli join-token' on a manager."
    )


def _read_chain(address: str) -> list[bytes]:
    """The certificate chain of the server at `address`, leaf first, as PEM. Verifies and sends nothing."""
    try:
        return read_chain(address, CONNECT_S)
    except TimeoutError:
        raise NotTriedError(
            f"The manager at {address} does not answer: check the address, the firewall and the MTU of the path "
            "('swarm-cli doctor --before-join' measures it)."
        ) from None
    except ConnectionRefusedError:
        raise NotTriedError(f"Nothing listens at {address}: is swarm-manager running there?") from None
    except socket.gaierror as error:
        raise NotTriedError(f"The host name in {address} is not known: {error.strerror}.") from error
    except ssl.SSLError:
        raise NotTriedError(_not_a_manager(address)) from None
    except OSError as error:
        raise NotTriedError(f"The manager at {address} cannot be reached: {error.strerror or error}.") from error


def _not_a_manager(address: str) -> str:
    return f"What listens at {address} is not a raftswarm manager: give the address of a manager's API (port 2377)."
