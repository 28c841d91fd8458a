"""Gives each host of a route a certificate at once, and chooses the one that the proxies show.

It issues the cluster's own certificates and reads those in secrets. It never waits for anything outside the cluster.
"""

import time
from collections.abc import Callable

from swarm_api.kinds import CERTIFICATE, CLUSTER, SECRET, SERVICE
from swarm_api.objects_pb2 import Cluster
from swarm_api.route_certificates_pb2 import Certificate
from swarm_api.security.identity import CertificateError

from swarm_manager.ca.route_certificates import Bundle, create_route_ca, issue, read_bundle, time_text
from swarm_manager.core.certificates import needs, shares, wildcards
from swarm_manager.core.routes.table import route_table, secrets_of_routes
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder, change_set, split_changes
from swarm_manager.store.interface import Store

_INTERVAL_S = 30.0
_CHANGES_AT_ONCE = 100  # issuing more would hold up the manager's other work


class CertificateKeeper:
    """Keeps the certificates in the state in line with the routes."""

    def __init__(self, store: Store, wall_s: Callable[[], float] = time.time) -> None:
        self._store = store
        self._wall_s = wall_s
        self._bundles: dict[str, Bundle | CertificateError] = {}  # by the id of a secret, whose data never changes

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        subscription = self._store.subscribe(
            CLUSTER, SERVICE, SECRET, CERTIFICATE, inputs=lambda: _inputs(self._store.snapshot)
        )
        async with subscription as changes:
            while True:
                await self.step(term)
                await changes.wait(until_next(_INTERVAL_S))

    async def step(self, term: int) -> None:
        """Commit some of the changes that are due. That commit, or one that conflicts, causes the next step."""
        view = self._store.snapshot
        # While keys are exposed, a compromised manager may still receive what is committed.
        if view.cluster is None or view.cluster.keys_exposed:
            return
        self._bundles = {secret_id: read for secret_id, read in self._bundles.items() if secret_id in view.secrets}
        for part in split_changes(self._decide(view, view.cluster).change_set.changes):
            await self._store.propose(change_set(part), term)

    def _decide(self, view: View, cluster: Cluster) -> ChangeSetBuilder:
        changes, needed = ChangeSetBuilder(), needs.needs_of(view)
        if needed and not cluster.route_ca.key_pem:
            cluster = copy_of(cluster)
            cluster.route_ca.CopyFrom(create_route_ca(self._wall_s()))
            changes.update(cluster)
            return changes
        unused, granted = dict(view.certificates.items()), shares.granted_namespaces(view)
        for host, need in needed.items():
            stored = unused.pop(needs.certificate_id(host), None) or needs.blank_certificate(host)
            changed = copy_of(stored)
            changed.namespace = shares.paying_namespace(need.owner, granted)
            wildcards.borrow(changed, wildcards.wildcard_over(view, needed, host), cluster, self._wall_s())
            self._provide(view, cluster, changed, need)
            if changed != stored:
                changes.update(changed)
            if len(changes.change_set.changes) >= _CHANGES_AT_ONCE:
                return changes
        for stored in unused.values():
            if not needs.is_worth_keeping(stored, self._wall_s()):
                changes.delete(stored)
            elif stored.needed:
                changes.update(needs.shelved(stored))
        return changes

    def _provide(self, view: View, cluster: Cluster, certificate: Certificate, need: needs.Need) -> None:
        """Give the host a certificate to show."""
        now_s = self._wall_s()
        certificate.needed, certificate.secret_problem = need.origin, ""
        if certificate.secret.source != need.secret:
            certificate.ClearField("secret")
        if need.secret:
            self._take_secret(view, certificate, need.secret)
        certificate.shown = needs.origin_to_show(certificate, need, now_s)
        if certificate.shown != needs.CLUSTER:
            certificate.ClearField("cluster")
        elif needs.renewal_s(certificate.cluster, cluster.route_key_generation) <= now_s:
            certificate.cluster.CopyFrom(issue(cluster.route_ca, needs.host_of(certificate), now_s))
            certificate.cluster.generation = cluster.route_key_generation

    def _take_secret(self, view: View, certificate: Certificate, name: str) -> None:
        """Copy the secret's certificate. If it is unusable, the copy of an earlier version stays."""
        try:
            key = self._bundle(view, name).valid_for(needs.host_of(certificate), self._wall_s())
        except CertificateError as error:
            certificate.secret_problem = f"The secret {name} cannot be used: {error}."
            return
        certificate.secret.CopyFrom(key)
        certificate.secret.source = name
        if needs.ends_soon(key, self._wall_s()):
            certificate.secret_problem = f"The certificate in the secret {name} expires on {time_text(key.ends_s)}."

    def _bundle(self, view: View, name: str) -> Bundle:
        secret = view.named(SECRET, name)
        if secret is None:
            raise CertificateError("it does not exist")
        if secret.id not in self._bundles:
            try:
                self._bundles[secret.id] = read_bundle(secret.spec.data)
            except CertificateError as error:
                self._bundles[secret.id] = CertificateError(str(error))  # a traceback would keep the snapshot
        read = self._bundles[secret.id]
        if isinstance(read, CertificateError):
            raise CertificateError(str(read))
        return read


def _inputs(view: View) -> tuple[object, ...]:
    return route_table(view), view.cluster, view.certificates, secrets_of_routes(view)
