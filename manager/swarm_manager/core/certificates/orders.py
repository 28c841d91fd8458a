"""When a certificate is ordered, and what each step of an order leaves in the state.

An attempt is stored as a failure, with its back-off, before the CA hears of it. So a leader that dies cannot cause
more orders than one that fails. Once the order's URL is stored, the next leader continues it without waiting.
"""

from collections.abc import Iterable, Iterator
from enum import Enum, auto

from swarm_api.objects_pb2 import Cluster
from swarm_api.route_certificates_pb2 import AcmeConfig, AcmeOrder, Certificate, CertifiedKey
from swarm_api.routing_pb2 import RoutingConfig

from swarm_manager.core.certificates.needs import ACME, can_order, host_of, renewal_s
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.state.snapshot import View

# Let's Encrypt allows five failed validations of a name in an hour, and 300 orders of an account in three hours.
BACKOFFS_S = (10, 60, 300, 1200, 3600, 7200, 21600)
MAX_ATTEMPTS_AN_HOUR = 5
MAX_ORDERS, ORDER_WINDOW_S = 250, 3 * 3600

_OUTAGE_BACKOFF_S = 1200
_MAX_RETRY_AFTER_S = 8 * 86400
_MIN_ASK_S, _MAX_ASK_S = 60, 86400


class Challenge(Enum):
    """How an attempt shows the CA that the name is ours."""

    HTTP = auto()
    DNS = auto()
    DNS_FOR_NOW = auto()  # because the name check fails


def agenda(view: View) -> Iterator[tuple[str, float]]:
    """Yield the id of each certificate that the ACME CA is to provide, and when the CA is next needed for it."""
    cluster = view.cluster
    if cluster is None or not cluster.acme.url or cluster.keys_exposed or is_rehearsal(view):
        return
    for certificate in view.certificates.values():
        if is_ordered(certificate) and can_order(host_of(certificate), cluster.acme.config):
            yield certificate.id, min(next_order_s(certificate, cluster), _next_question_s(certificate, cluster))


def is_ordered(certificate: Certificate) -> bool:
    """Return whether the host needs an ACME certificate of its own."""
    return certificate.needed == ACME and not certificate.covered_by


def next_order_s(certificate: Certificate, cluster: Cluster) -> int:
    """Return when an order is to be made or continued."""
    order, directory = certificate.order, cluster.acme.config.directory
    due_s = renewal_s(certificate.acme, cluster.route_key_generation) if certificate.acme.source == directory else 0
    if order.directory != directory:
        return due_s
    return 0 if is_under_way(order, cluster) else max(due_s, order.not_before_s, order.retry_after_s)


def _next_question_s(certificate: Certificate, cluster: Cluster) -> float:
    """Return when to ask the CA for the time of renewal. Once the renewal is due, its answer no longer matters."""
    key = certificate.acme
    matters = key.source == cluster.acme.config.directory and key.ask_s < key.renew_s
    return max(key.ask_s, certificate.order.retry_after_s) if matters else float("inf")


def is_under_way(order: AcmeOrder, cluster: Cluster) -> bool:
    """Return whether the CA has an order that has neither succeeded nor failed."""
    is_current = (order.directory, order.generation) == (cluster.acme.config.directory, cluster.route_key_generation)
    return is_current and bool(order.url) and not order.problem


def is_renewal(certificate: Certificate, directory: str) -> bool:
    """Return whether this CA has certified the host before."""
    return certificate.acme.source == directory and not certificate.acme.borrowed


def attempts_since(certificates: Iterable[Certificate], since_s: float) -> int:
    """Count the attempts that began after a time."""
    return sum(at_s > since_s for certificate in certificates for at_s in certificate.order.attempts_s)


def recheck_after_s(failing_for_s: float) -> float:
    """Return the pause between two checks of a name. It is short at first, when someone is likely to be waiting."""
    return min(max(failing_for_s / 10, 1), 30)


def challenge_port(config: AcmeConfig, http_port: int) -> int:
    """Return the port that the CA connects to. Only a private one can be set to use another than 80."""
    return http_port if config.ca_pem else 80


def challenge_ports(config: AcmeConfig, routing: RoutingConfig) -> tuple[int, int]:
    """Return that port, and the one to which the CA follows a redirect to HTTPS."""
    return challenge_port(config, routing.http_port), routing.https_port if config.ca_pem else 443


def hold(certificate: Certificate, obstacle: str) -> None:
    """Record why no attempt is made, or that nothing is in the way any more. That causes no back-off."""
    certificate.order.obstacle = obstacle


def begin(certificate: Certificate, cluster: Cluster, key_pem: bytes, now_s: int) -> None:
    """Record an attempt. An order that an outage of the CA interrupted keeps its URL and its key."""
    order, directory = certificate.order, cluster.acme.config.directory
    if order.directory != directory:
        order.CopyFrom(AcmeOrder(directory=directory))
    if not order.url or order.generation != cluster.route_key_generation:
        order.url, order.key_pem, order.generation = "", key_pem, cluster.route_key_generation
    order.attempts_s[:] = [*(at_s for at_s in order.attempts_s if at_s > now_s - ORDER_WINDOW_S), now_s]
    order.failures += 1
    order.not_before_s = now_s + _backoff_s(order.failures)
    order.problem = ""
    order.dns_not_before_s = 0


def choose(certificate: Certificate, challenge: Challenge) -> None:
    """Record the challenge of an attempt, for the next leader and for the renewal."""
    certificate.order.prefers_dns = challenge != Challenge.HTTP


def turn_from(certificate: Certificate, failed: Challenge, now_s: int) -> None:
    """Let the other challenge come next. A name that begins to lead here does not wait out the failures of DNS."""
    order = certificate.order
    order.prefers_dns = failed == Challenge.HTTP
    if failed == Challenge.DNS_FOR_NOW:
        order.dns_not_before_s = order.not_before_s
        order.not_before_s = now_s + BACKOFFS_S[0]


def place(certificate: Certificate, url: str) -> None:
    """Record that the CA has taken the order."""
    certificate.order.url = url


def fail(certificate: Certificate, problem: str, now_s: int, *, is_outage: bool, retry_after_s: int) -> None:
    """Record a failure. After an outage the same order is continued, because the CA may have issued it."""
    order = certificate.order
    backoff_s = _backoff_s(order.failures)
    order.problem = problem
    order.not_before_s = now_s + (min(backoff_s, _OUTAGE_BACKOFF_S) if is_outage else backoff_s)
    order.retry_after_s = now_s + min(retry_after_s, _MAX_RETRY_AFTER_S) if retry_after_s else 0
    if not is_outage:
        order.url, order.key_pem = "", b""


def succeed(certificate: Certificate, issued: CertifiedKey, now_s: int) -> None:
    """Record the new certificate. A pause remains, in case the CA calls every certificate due at once."""
    order = certificate.order
    if not is_renewal(certificate, order.directory):
        order.first_issued_s = now_s
    certificate.acme.CopyFrom(issued)
    certificate.acme.source, certificate.acme.generation = order.directory, order.generation
    not_before_s = now_s + _backoff_s(len(order.attempts_s))
    if issued.renew_s > now_s:
        not_before_s = min(not_before_s, issued.renew_s)
    order.CopyFrom(
        AcmeOrder(
            directory=order.directory,
            attempts_s=order.attempts_s,
            not_before_s=not_before_s,
            prefers_dns=order.prefers_dns,
            first_issued_s=order.first_issued_s,
        )
    )


def follow_advice(key: CertifiedKey, renew_s: int | None, ask_in_s: int, now_s: int) -> None:
    """Record what the CA said about the renewal. A time after the certificate's end is ignored."""
    if renew_s is not None and renew_s < key.ends_s:
        key.renew_s = renew_s
    key.ask_s = now_s + min(max(ask_in_s, _MIN_ASK_S), _MAX_ASK_S)


def _backoff_s(attempts: int) -> int:
    return BACKOFFS_S[min(attempts, len(BACKOFFS_S)) - 1]
