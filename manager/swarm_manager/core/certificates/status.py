"""What users are shown of the certificates of a route."""

from swarm_api.overview_pb2 import SEVERITY_BUSY, SEVERITY_ERROR, SEVERITY_OK, SEVERITY_WARNING, Judgement
from swarm_api.route_certificates_pb2 import Certificate
from swarm_api.routes_pb2 import CertificateStatus
from swarm_api.routing_pb2 import Route
from swarm_api.text._quoting import shell_word
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.certificates.needs import ACME, SECRET, certificate_id, host_of, shown_key
from swarm_manager.core.certificates.orders import next_order_s
from swarm_manager.core.certificates.wildcards import provider_of
from swarm_manager.core.routes.table import EffectiveRoute
from swarm_manager.core.state.snapshot import View

_Verdict = tuple[Judgement, Remedy | None]
_VALID = Judgement(severity=SEVERITY_OK, state="valid")
NAME_A_CA = Remedy(
    action="Name an ACME CA and accept its terms.",
    cli="name one with 'swarm-cli route acme --ca letsencrypt --accept-terms'",
    rpc="SetAcme",
)


def certificate_statuses(view: View, effective: EffectiveRoute) -> list[CertificateStatus]:
    """Return the status of the certificate of each of the route's hosts."""
    if effective.route.schemes == Route.SCHEMES_HTTP:
        return []
    return [_status(view, host) for host in effective.route.hosts]


def wildcard_status(view: View, host: str) -> CertificateStatus:
    """Return the status of a wildcard from the settings of ACME."""
    certificate = view.certificates.get(certificate_id(host))
    if certificate is None or certificate.shown or view.cluster is None:
        return _status(view, host)
    has_key = certificate.acme.source == view.cluster.acme.config.directory
    judgement, remedy = _judge_order(Certificate(needed=ACME, shown=ACME if has_key else ""), certificate)
    status = CertificateStatus(host=host, origin=ACME, judgement=judgement, remedy=remedy)
    if has_key:
        status.issuer = certificate.acme.issuer
        status.ends_at.FromSeconds(certificate.acme.ends_s)
    return status


def _status(view: View, host: str) -> CertificateStatus:
    certificate, cluster = view.certificates.get(certificate_id(host)), view.cluster
    if certificate is None or not certificate.shown or cluster is None:
        return CertificateStatus(host=host, judgement=Judgement(severity=SEVERITY_BUSY, state="issuing"))
    key = shown_key(certificate)
    verdict: _Verdict = (_VALID, None)
    next_s = key.renew_s
    if certificate.needed == SECRET:
        verdict, next_s = _judge_secret(certificate), 0
    elif certificate.needed == ACME and not cluster.acme.url:
        verdict, next_s = _judge_without_ca(certificate), 0
    elif certificate.needed == ACME:
        provider = provider_of(view, certificate)
        verdict, next_s = _judge_order(certificate, provider), next_order_s(provider, cluster)
    status = CertificateStatus(
        host=host, origin=certificate.shown, issuer=key.issuer, judgement=verdict[0], remedy=verdict[1]
    )
    status.ends_at.FromSeconds(key.ends_s)
    if next_s:
        status.next_order.FromSeconds(next_s)
    return status


def _judge_secret(certificate: Certificate) -> _Verdict:
    if not certificate.secret_problem:
        return _VALID, None
    remedy = Remedy(
        action="Store a valid certificate, its chain and its key in the secret.",
        cli="store a valid certificate, its chain and its key with 'swarm-cli secret update'",
        rpc="UpdateSecret",
    )
    return _failure(certificate, certificate.secret_problem), remedy


def _judge_without_ca(certificate: Certificate) -> _Verdict:
    if certificate.shown == ACME:
        state, reason = "not renewed", "The certificate will not be renewed, because no ACME CA is named."
    else:
        state, reason = "untrusted", "Browsers do not trust the cluster's own certificate, and no ACME CA is named."
    return Judgement(severity=SEVERITY_WARNING, state=state, reason=reason), NAME_A_CA


def _judge_order(certificate: Certificate, provider: Certificate) -> _Verdict:
    order, host = provider.order, host_of(provider)
    if order.obstacle and order.dns_not_before_s:
        return _failure(certificate, f"{order.obstacle} The DNS challenge failed too: {order.problem}"), None
    if order.obstacle:
        return _failure(certificate, order.obstacle), None
    if order.problem:
        remedy = Remedy(
            action="Wait for the next attempt, or remove the cause and renew the certificate.",
            cli=f"wait for the next attempt, or remove the cause and run 'swarm-cli route renew {shell_word(host)}'",
            rpc="RenewRouteCertificate",
            target=host,
        )
        return _failure(certificate, order.problem), remedy
    if certificate.shown != ACME:
        reason = "The cluster's own certificate is shown until that of the ACME CA arrives."
        return Judgement(severity=SEVERITY_BUSY, state="ordering", reason=reason), None
    return _VALID, None


def _failure(certificate: Certificate, reason: str) -> Judgement:
    """Judge a problem, which is only a warning while visitors still get the right certificate."""
    if certificate.shown == certificate.needed:
        return Judgement(severity=SEVERITY_WARNING, state="not renewed", reason=reason)
    return Judgement(severity=SEVERITY_ERROR, state="failed", reason=reason)
