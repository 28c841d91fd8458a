"""Renews this node's certificate well before it expires, and when the node gets another role.

A renewed certificate is on disk before it is used. Open connections stay open; new ones use it.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable

import grpc
import structlog
from swarm_api._kept_data import Progress, issuer_progress
from swarm_api.ca_pb2 import IssueNodeCertificateResponse, RenewNodeCertificateRequest
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.security.identity import (
    CLOCK_SKEW,
    ROLE_MANAGER,
    NodeCredentials,
    load_certificate,
    new_key_and_csr,
    role_name,
    utc_now,
)
from swarm_api.security.renewal import EARLIEST, LATEST
from swarm_api.types_pb2 import NodeRole

from swarm_worker.errors import WorkerError
from swarm_worker.manager_link.channels import open_channel, reason_of
from swarm_worker.node.addresses import dial_address
from swarm_worker.node.identity import NodeIdentity

SPREAD_S = 3.0  # all nodes are asked at once when the CA is replaced, and the managers have other work, too
LEAST_S = 1.0  # minimum between two renewals, however short the validity
BACKOFF_S = (1.0, 300.0)  # after a failure: first and longest
TIMEOUT_S = 10.0

log = structlog.get_logger(__name__)


class RenewalError(WorkerError):
    """No manager issued a new certificate, or it could not be saved."""


class Certificates:
    """Keeps the node's certificate valid, and its role the one that the cluster wants."""

    def __init__(
        self,
        identity: NodeIdentity,
        renewed: Callable[[], None],
        demoted: Callable[[Progress], Awaitable[None]] | None = None,
    ) -> None:
        """`renewed` is called after each renewal.

        `demoted` gets the leader's progress before a worker's certificate replaces a manager's.  If it raises
        RenewalError, the node keeps the one that it has.
        """
        self._demoted = demoted
        self._identity = identity
        self._renewed = renewed
        self._wanted_role = identity.node.role
        self._wake = asyncio.Event()
        self._has_renewed = asyncio.Event()
        self._is_asked = False

    def want_role(self, role: "NodeRole.ValueType") -> None:
        """Get a certificate for this role, unless the node has it."""
        self._wanted_role = role_name(role)
        if self._wanted_role != self._identity.node.role:
            self._wake.set()

    async def await_demotion(self, timeout_s: float) -> None:
        """Return when the node has a worker's certificate, or after this time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._identity.node.is_manager:
                    self._has_renewed.clear()
                    await self._has_renewed.wait()

    def renew_now(self) -> None:
        """Renew the certificate within SPREAD_S, without waiting until it is due."""
        self._is_asked = True
        self._wake.set()

    async def run(self) -> None:
        """Renew until cancelled."""
        backoff_s = BACKOFF_S[0]
        while True:
            await self._until_due()
            if self._is_asked:
                await asyncio.sleep(random.uniform(0.0, SPREAD_S))  # noqa: S311 - spreads the nodes, hides nothing
            try:
                await self._renew()
            except RenewalError as error:
                self._log_failure(error, backoff_s)
            else:
                self._renewed()
                self._has_renewed.set()
                if self._wanted_role == self._identity.node.role:
                    backoff_s = BACKOFF_S[0]
                    continue
            left_s = (self._identity.certificate_ends - utc_now()).total_seconds()
            if left_s > 0:  # do not sleep past the certificate's end: its expiry is logged at once
                await asyncio.sleep(min(backoff_s, max(LEAST_S, left_s)))
            else:
                await asyncio.sleep(backoff_s)
            backoff_s = min(backoff_s * 2, BACKOFF_S[1])

    def _log_failure(self, error: RenewalError, retry_in_s: float) -> None:
        expired = self._identity.expiry_error()
        if expired:
            log.error("the certificate has expired", reason=expired)
            return
        ends = f"{self._identity.certificate_ends:%Y-%m-%d %H:%M} UTC"
        log.warning("the certificate could not be renewed", reason=str(error), ends=ends, retry_in_s=retry_in_s)

    async def _until_due(self) -> None:
        """Wait until the certificate is due, or another one is requested."""
        self._wake.clear()
        if self._is_asked or self._wanted_role != self._identity.node.role:
            return
        try:
            async with asyncio.timeout(max(LEAST_S, _left_s(self._identity.credentials))):
                await self._wake.wait()
        except TimeoutError:
            log.info("renewing the certificate")

    async def _renew(self) -> None:
        key_pem, csr_pem = new_key_and_csr()
        answer = await self._ask(RenewNodeCertificateRequest(csr_pem=csr_pem))
        credentials = NodeCredentials(answer.ca_pem, answer.certificate_pem, key_pem)
        if self._demoted and self._identity.node.is_manager and credentials.identity().role != ROLE_MANAGER:
            await self._demoted(issuer_progress(answer))
        self._is_asked = False
        managers = tuple(peer.address for peer in answer.managers)
        try:
            await asyncio.to_thread(self._identity.replace, credentials, managers)
        except OSError as error:
            self._is_asked = True  # retry even if only node.json failed: the session still has the old certificate
            raise RenewalError(f"it cannot be saved: {error}") from error
        log.info("certificate renewed", role=self._identity.node.role)

    async def _ask(self, request: RenewNodeCertificateRequest) -> IssueNodeCertificateResponse:
        """The response of the first manager that answers; followers forward to the leader."""
        reasons = []
        for address in self._identity.manager_addresses():
            channel = open_channel(dial_address(self._identity.node, address), self._identity.credentials)
            try:
                return await CaStub(channel).RenewNodeCertificate(request, timeout=TIMEOUT_S)
            except grpc.aio.AioRpcError as error:
                reasons.append(f"{address}: {reason_of(error)}")
            finally:
                await channel.close(None)
        raise RenewalError("; ".join(reasons) or "no manager's address is known")


def _left_s(credentials: NodeCredentials) -> float:
    """Seconds until the certificate should be renewed."""
    certificate = load_certificate(credentials.certificate_pem)
    end = certificate.not_valid_after_utc
    begin = min(certificate.not_valid_before_utc + CLOCK_SKEW, end)
    share = random.uniform(EARLIEST, LATEST)  # noqa: S311 - spreads the nodes, hides nothing
    return (begin + (end - begin) * share - utc_now()).total_seconds()
