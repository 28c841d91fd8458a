"""Orders certificates from the ACME CA when `core/certificates/orders.py` says so.

Each host that is due has one job. A job commits each step before it takes the next, and only in its leader's term. It
is cancelled when the account or the generation of keys changes, so it never stores a result for other settings.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from weakref import WeakValueDictionary

import structlog
from swarm_api.kinds import CERTIFICATE, CLUSTER
from swarm_api.node_claims import address_of
from swarm_api.route_certificates_pb2 import Certificate, CertifiedKey
from swarm_api.security.identity import CertificateError
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_manager.acme_client.dns_hook import DnsHook
from swarm_manager.acme_client.name_check import NameCheck
from swarm_manager.acme_client.session import REQUEST_TIMEOUT_S, OrderError, Session, open_session
from swarm_manager.acme_client.slots import Slots
from swarm_manager.ca.route_certificates import new_key_pem, read_bundle
from swarm_manager.core.certificates import orders, shares
from swarm_manager.core.certificates.needs import host_of
from swarm_manager.core.certificates.orders import Challenge
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import start_job
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store
from swarm_manager.store.managers import cluster_of

_log = structlog.get_logger("acme")
_INTERVAL_S = 30.0
_BATCH_WINDOW_S = 0.05
_ASK_AFTER_FAILURE_S = 3600


class _ObsoleteError(Exception):
    """The state has changed so that a job has nothing more to do."""


@dataclass(slots=True)
class CertificateOrderer:
    """Starts the jobs, and holds what they share."""

    store: Store
    hook: DnsHook
    names: NameCheck = field(default_factory=NameCheck)
    wall_s: Callable[[], float] = time.time
    request_timeout_s: int = REQUEST_TIMEOUT_S
    sessions: Slots = field(default_factory=lambda: Slots(total=4, per_namespace=3))
    checks: Slots = field(default_factory=lambda: Slots(total=12, per_namespace=4))
    record_locks: WeakValueDictionary[str, asyncio.Lock] = field(default_factory=WeakValueDictionary)

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        jobs: dict[str, tuple[_Job, asyncio.Task[None]]] = {}
        async with self.store.subscribe(CLUSTER, CERTIFICATE) as changes, asyncio.TaskGroup() as group:
            while True:
                jobs = {key: (job, task) for key, (job, task) in jobs.items() if not task.done()}
                for job, task in jobs.values():
                    if job.is_obsolete() and not task.cancelling():
                        task.cancel()
                view, pause_s = self.store.snapshot, _INTERVAL_S
                if not route_table(view).routes:
                    self.names.forget_proxies()
                for key, due_s in orders.agenda(view):
                    if due_s > self.wall_s():
                        pause_s = min(pause_s, due_s - self.wall_s())
                    elif key not in jobs:
                        job = _Job(self, key, term)
                        task = start_job(group, job.run)
                        task.add_done_callback(lambda _: changes.wake())
                        jobs[key] = job, task
                await changes.wait(pause_s)
                await asyncio.sleep(_BATCH_WINDOW_S)


class _Job:
    """Makes one attempt at a host's certificate, or asks when to renew it."""

    def __init__(self, shared: CertificateOrderer, certificate_id: str, term: int) -> None:
        self._shared, self._store, self._id, self._term = shared, shared.store, certificate_id, term
        self._cluster = cluster_of(self._store.snapshot)
        self._host = host_of(self._store.snapshot.certificates[certificate_id])
        self._is_wildcard = self._host.startswith("*.")
        self._has_choice = bool(shared.hook.path) and not self._is_wildcard

    def is_obsolete(self) -> bool:
        """Return whether the host or the settings that the job began with are gone."""
        view, began = self._store.snapshot, self._cluster
        cluster = cluster_of(view)
        is_same = (cluster.acme, cluster.route_key_generation) == (began.acme, began.route_key_generation)
        return not is_same or self._id not in view.certificates

    async def run(self) -> None:
        """Do what is due, and store the outcome."""
        with contextlib.suppress(_ObsoleteError):
            if orders.next_order_s(self._stored(), self._cluster) <= self._now_s():
                challenge = await self._wait_until_possible()
                async with self._shared.sessions.take(self._stored().namespace):
                    await self._attempt(challenge)
            else:
                async with self._shared.sessions.take(self._stored().namespace):
                    await self._ask_for_advice()

    async def _wait_until_possible(self) -> Challenge:
        began_s = time.monotonic()
        while orders.is_ordered(self._stored()):
            try:
                challenge = await self._possible_challenge()
                obstacle = self._reason_to_wait()
            except OrderError as error:
                obstacle = str(error)
            await self._commit(partial(orders.hold, obstacle=obstacle))
            if not obstacle:
                return challenge
            await asyncio.sleep(orders.recheck_after_s(time.monotonic() - began_s))
        raise _ObsoleteError

    async def _possible_challenge(self) -> Challenge:
        """Return the challenge to try. Raise OrderError if none could succeed."""
        if self._is_wildcard:
            self._shared.hook.check()
            return Challenge.DNS
        try:
            await self._check_name()
        except OrderError:
            if self._has_choice and self._stored().order.dns_not_before_s <= self._now_s():
                return Challenge.DNS_FOR_NOW
            raise
        return Challenge.DNS if self._has_choice and self._stored().order.prefers_dns else Challenge.HTTP

    async def _check_name(self) -> None:
        view, account, names = self._store.snapshot, self._cluster.acme, self._shared.names
        routing = route_table(view).config
        await names.wait_for_proxies(_proxy_addresses(view), self._host, routing.http_port, account.thumbprint)
        if not account.config.skip_name_check:
            async with self._shared.checks.take(self._stored().namespace):
                await names.check(self._host, orders.challenge_ports(account.config, routing), account.thumbprint)

    def _reason_to_wait(self) -> str:
        if orders.is_under_way(self._stored().order, self._cluster):
            return ""
        directory = self._cluster.acme.config.directory
        return shares.reason_to_wait(self._store.snapshot, self._stored(), directory, self._now_s())

    async def _attempt(self, challenge: Challenge) -> None:
        if not orders.is_ordered(self._stored()) or self._reason_to_wait():  # it may have waited long for a session
            return
        if not orders.is_under_way(self._stored().order, self._cluster):
            await self._commit(lambda stored: orders.begin(stored, self._cluster, new_key_pem(), self._now_s()))
        if self._has_choice:
            await self._commit(partial(orders.choose, challenge=challenge))
        try:
            async with open_session(self._cluster.acme, self._shared.request_timeout_s) as session:
                issued = await self._order(session, challenge)
                await self._commit(lambda stored: orders.succeed(stored, issued, self._now_s()))
                _log.info("a certificate was issued", host=self._host, issuer=issued.issuer)
                await self._ask_for_advice(session)
        except OrderError as error:
            _log.warning("the order of a certificate failed", host=self._host, reason=str(error))
            await self._commit(partial(self._record_failure, challenge, error))

    def _record_failure(self, challenge: Challenge, error: OrderError, stored: Certificate) -> None:
        orders.fail(stored, str(error), self._now_s(), is_outage=error.is_outage, retry_after_s=error.retry_after_s)
        if self._has_choice and not error.is_outage:
            orders.turn_from(stored, challenge, self._now_s())

    async def _order(self, session: Session, challenge: Challenge) -> CertifiedKey:
        stored = self._stored()
        order = stored.order
        url = order.url
        if not url:
            replaced_pem = stored.acme.chain_pem if orders.is_renewal(stored, order.directory) else b""
            url = await session.call("order", self._host, replaced_pem.decode())
            await self._commit(partial(orders.place, url=url))
        if challenge == Challenge.HTTP:
            await session.call("validate", url, "http-01")
        else:
            # A domain and its wildcard have the same record, and many hooks keep only one value in it.
            async with self._shared.record_locks.setdefault(self._host.removeprefix("*."), asyncio.Lock()):
                await self._validate_by_dns(session, url)
        chain = await session.call("finish", url, self._host, order.key_pem.decode())
        try:
            return read_bundle(order.key_pem + chain.encode()).valid_for(self._host, self._now_s())
        except CertificateError as error:
            raise OrderError(f"The CA's answer cannot be used: {error}.") from error

    async def _validate_by_dns(self, session: Session, url: str) -> None:
        """Set the record for as long as the CA needs it. An interrupted attempt leaves it to the one that continues."""
        value, is_pending = await session.call("dns_record", url)
        try:
            if is_pending:
                await self._shared.hook.run("present", self._host, value)
                await asyncio.sleep(self._shared.hook.wait_s)
            await session.call("validate", url, "dns-01")
        except OrderError as error:
            if not error.is_outage:
                await self._remove_record(value)
            raise
        await self._remove_record(value)

    async def _remove_record(self, value: str) -> None:
        try:
            if value:
                await self._shared.hook.run("cleanup", self._host, value)
        except OrderError as error:
            _log.warning("the DNS record of a challenge was not removed", host=self._host, reason=str(error))

    async def _ask_for_advice(self, session: Session | None = None) -> None:
        asked = self._stored().acme
        try:
            async with contextlib.AsyncExitStack() as stack:
                session = session or await stack.enter_async_context(open_session(self._cluster.acme))
                renew_s, ask_in_s = await session.call("advice", asked.chain_pem.decode())
        except OrderError as error:
            renew_s, ask_in_s = None, max(error.retry_after_s, _ASK_AFTER_FAILURE_S)

        def record(stored: Certificate) -> None:
            if stored.acme == asked:  # else a user has asked for a renewal meanwhile
                orders.follow_advice(stored.acme, renew_s, ask_in_s, self._now_s())

        await self._commit(record)

    async def _commit(self, change: Callable[[Certificate], None]) -> None:
        while True:
            changed, changes = copy_of(self._stored()), ChangeSetBuilder()
            change(changed)
            if changed == self._stored():
                return
            changes.update(changed)
            if isinstance(await self._store.propose(changes.change_set, self._term), Committed):
                return

    def _stored(self) -> Certificate:
        if self.is_obsolete():
            raise _ObsoleteError
        return self._store.snapshot.certificates[self._id]

    def _now_s(self) -> int:
        return int(self._shared.wall_s())


def _proxy_addresses(view: View) -> set[str]:
    nodes = (view.nodes[node_id] for node_id in routing_nodes(view))
    serving = (node for node in nodes if node.status.state == NODE_STATE_READY and not node.description.proxy_problem)
    return {address_of(node) for node in serving} - {""}
