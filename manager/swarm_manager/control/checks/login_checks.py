"""Keeps the password of a registry's login from everyone but that registry, whichever request asks for it."""

from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.kinds import SECRET, SERVICE, STACK_FOLLOW, name_of
from swarm_api.objects_pb2 import Secret, Service
from swarm_api.releases import Release, cluster_version
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import described
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.access.logins import host_of, mounted_logins, readers_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder) -> None:
    """Raise RefusedError if the write would let a container or a git server read a login."""
    if cluster_version(view.cluster) < Release(0, 8):
        return
    written = [change for change in changes.change_set.changes if not change.delete]
    secrets = [change.object.secret for change in written if change.kind == SECRET.number]
    services = [change.object.service for change in written if change.kind == SERVICE.number]
    mounting = [service for service in services if service.spec.task.container.secrets and not service.pending_delete]
    follows = [change.object.stack_follow for change in written if change.kind == STACK_FOLLOW.number]
    if not (secrets or mounting or follows):
        return
    after = state_after(view, changes.change_set)
    for secret in secrets:
        _refuse_other_use(view, after, secret)
    if not changes.is_rollback:
        for service in mounting:
            _refuse_mount(view, after, service)
    for follow in follows:
        before = view.stack_follows.get(follow.id)
        is_new = before is None or before.spec != follow.spec
        if is_new and host_of(after.named(SECRET, follow.spec.secret)):
            raise RefusedError(
                f"The secret {follow.spec.secret} is a login to a registry, which no repository gets; create a secret "
                "with the repository's own key or token."
            )


def _refuse_other_use(view: View, after: View, secret: Secret) -> None:
    """Refuse to make a plain secret of a login, or a login of a secret that someone reads."""
    name, before = name_of(secret), view.secrets.get(secret.id)
    if host_of(before) and host_of(before) != host_of(secret):
        raise RefusedError(
            f"The secret {name} is a login to {host_of(before)}, so it keeps the label {REGISTRY_LABEL}; remove it, "
            "and create another secret."
        )
    if not host_of(secret) or host_of(view.named(SECRET, name) or before):
        return
    follows = (follow for follow in after.stack_follows.values() if follow.spec.secret == name)
    if reader := next(iter(readers_of(view, secret.id)), None) or next(follows, None):
        raise RefusedError(
            f"The secret {name} cannot be a login to a registry, because {described(view, reader)} reads it; give "
            "that another secret first."
        )


def _refuse_mount(view: View, after: View, service: Service) -> None:
    """Refuse a mounted login. A service that has one keeps it for as long as its containers stay the same."""
    logins, before = mounted_logins(after, service), view.services.get(service.id)
    if logins and before is not None and _without_versions(before) == _without_versions(service):
        logins -= mounted_logins(view, before)
    if logins:
        name = name_of(service)
        raise RefusedError(
            f"Service {name} mounts the secret {min(logins)}, which is a login to a registry and serves only for pulls",
            Remedy(
                action="Mount a secret of its own in its place.",
                cli="mount one of its own, from 'swarm-cli secret create NAME FILE'",
                rpc="CreateSecret",
            ),
        )


def _without_versions(service: Service) -> ContainerSpec:
    """Return the service's container without the ids that an update of a secret or config changes."""
    container = copy_of(service.spec.task.container)
    for secret in container.secrets:
        secret.ClearField("secret_id")
    for config in container.configs:
        config.ClearField("config_id")
    return container
