"""Refuses writes that would leave the web page or Docker's API with a port or a certificate that it cannot use."""

from swarm_api.kinds import CLUSTER, SECRET
from swarm_api.objects_pb2 import Secret
from swarm_api.security.identity import CertificateError
from swarm_api.spec.web import web_port
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import Remedy

from swarm_manager.ca.web_certificate import server_context
from swarm_manager.control.permitted import described
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.port_ledger import FOR_DOCKER_API, FOR_WEB_PAGE, cluster_ports, host_port_owners
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.store.managers import cluster_of


def check(view: View, change_set: ChangeSet) -> None:
    """Check any write: deploys and removals of stacks change secrets, too."""
    if view.cluster is None:
        return
    old = view.cluster.spec.web
    kinds = (CLUSTER.number, SECRET.number) if old.certificate_secret else (CLUSTER.number,)
    if not any(change.kind in kinds for change in change_set.changes):
        return
    after = state_after(view, change_set)
    new = cluster_of(after).spec.web
    if web_port(new) not in (0, web_port(old)):
        _refuse_taken_port(after, web_port(new), FOR_WEB_PAGE, "the web page with --web-port")
    docker_port = cluster_of(after).spec.docker_port
    if docker_port and (docker_port != view.cluster.spec.docker_port or docker_port == web_port(new)):
        _refuse_taken_port(after, docker_port, FOR_DOCKER_API, "Docker's API with --docker-port")
    name = new.certificate_secret
    is_newly_named = name != old.certificate_secret
    if name and (is_newly_named or after.named(SECRET, name) != view.named(SECRET, name)):
        _refuse_unusable(name, after.named(SECRET, name), is_newly_named=is_newly_named)


def _refuse_taken_port(view: View, port: int, purpose: str, setting: str) -> None:
    key = f"tcp/{port}"
    remedy = Remedy(action="Choose another port.", cli=f"choose another for {setting}")
    if (use := cluster_ports(view)[key]) != purpose:
        raise RefusedError(f"Port {port} is {use}", remedy)
    publisher = view.services.get(view.published.get(key, "")) or host_port_owners(view, "").get(key)
    if publisher is not None:
        raise RefusedError(f"Port {port} is published by {described(view, publisher)}", remedy)


def _refuse_unusable(name: str, secret: Secret | None, *, is_newly_named: bool) -> None:
    if is_newly_named and (secret is None or secret.replaced_by):
        raise NotFoundError(f"There is no secret named {name!r} for the web page's certificate; create it first.")
    if secret is None:
        raise RefusedError(
            f"The secret {name} is the web page's certificate",
            Remedy(
                action="Give the web page another certificate first.",
                cli="release it first with 'swarm-cli cluster update --web-certificate \"\"'",
                rpc="UpdateCluster",
            ),
        )
    try:
        server_context(secret.spec.data)
    except CertificateError as error:
        raise RefusedError(
            f"The secret {name} cannot be the web page's certificate: {error}; put the certificate, its chain and its "
            "key into one file."
        ) from error
