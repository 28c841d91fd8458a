"""Which secrets are logins to registries. They serve pulls, and may hold the personal token of whoever deployed."""

from collections.abc import Iterator

from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.kinds import SECRET, SERVICE
from swarm_api.objects_pb2 import Secret, Service
from swarm_api.releases import Release, cluster_version

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.state.derived import Excerpts, Lookup
from swarm_manager.core.state.snapshot import View

_logins = Excerpts(SECRET, lambda secret: host_of(secret) or None)
_by_secret = Lookup(SERVICE, lambda service: [mount.secret_id for mount in service.spec.task.container.secrets])


def host_of(secret: Secret | None) -> str:
    """Return the registry to which the secret is a login; empty for any other secret."""
    return "" if secret is None else secret.spec.annotations.labels.get(REGISTRY_LABEL, "")


def mounted_logins(view: View, service: Service) -> set[str]:
    """Return the names of the logins that the service mounts, in any version."""
    secrets = (view.secrets.get(mount.secret_id) for mount in service.spec.task.container.secrets)
    return {permission_name(secret) for secret in secrets if host_of(secret)}


def readers_of(view: View, secret_id: str) -> list[Service]:
    """Return the services that mount this secret."""
    return [service for service in _by_secret.find(view, secret_id) if not service.pending_delete]


def logins_in_use(view: View) -> Iterator[tuple[Service, str]]:
    """Yield each service that has mounted a login since before the upgrade, with the login's name."""
    if cluster_version(view.cluster) < Release(0, 8):
        return
    for secret_id in _logins.of(view):
        for service in readers_of(view, secret_id):
            yield service, permission_name(view.secrets[secret_id])
