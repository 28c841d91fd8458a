"""Refuses a team a share of a file server that no one has given to it.

The node mounts a share, and a server trusts the node. So a team that could name any share could read another's.
"""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE, VOLUME, is_removed, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.host_paths import share_type
from swarm_api.spec.templates import as_pattern, sample
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_PRIVILEGED, ServiceSpec
from swarm_api.types_pb2 import Mount, Remedy

from swarm_manager.control.checks.volume_checks import named_by_services
from swarm_manager.core.access.teams import is_team
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import calling
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder

#: The volume's name, its options as written, and its options with the service's labels in their templates.
_Share = tuple[str, dict[str, str], dict[str, str]]


def review(view: View, changes: ChangeSetBuilder) -> None:
    """Raise RefusedError if a team's write gives a new share to a service or a volume."""
    if changes.is_rollback or calling() is None or not is_team(view, grants(view).for_privileges):
        return
    for change in changes.change_set.changes:
        if change.kind == SERVICE.number and not change.delete:
            _review_service(view, change.object.service)
        elif change.kind == VOLUME.number and not change.delete and change.id not in view.volumes:
            mount = _mount_of(change.object.volume)
            if share_type(mount) and not _is_privileged(view, mount.source):
                raise _refusal(view, f"Volume {mount.source}", mount)


def _review_service(view: View, service: Service) -> None:
    if _is_privileged(view, name_of(service)):
        return
    had = [share for _, share in _shares(view.services.get(service.id, Service()).spec)]
    for mount, share in _shares(service.spec):
        if share not in had and not _volume_has(view, mount, share):
            raise _refusal(view, f"The volume at {mount.target} in service {name_of(service)}", mount)


def _shares(spec: ServiceSpec) -> Iterator[tuple[Mount, _Share]]:
    container = spec.task.container
    for index, mount in enumerate(container.mounts):
        if share_type(mount):
            filled = sample(container, spec.annotations.labels).mounts[index]
            yield mount, (mount.source, dict(mount.volume_driver_opts), dict(filled.volume_driver_opts))


def _volume_has(view: View, mount: Mount, share: _Share) -> bool:
    """Say whether the volume has this share already: in its record, or in the mount of another service."""
    volume = view.named(VOLUME, mount.source)
    if volume is not None and not is_removed(volume) and volume.spec.driver_opts == mount.volume_driver_opts:
        return True
    allowed = grants(view)
    return any(
        allowed.may("use", VOLUME.noun, as_pattern(mount.source) or name_of(service))
        for service in view.services.values()
        if any(share == theirs for _, theirs in _shares(service.spec))
    )


def _mount_of(volume: Volume) -> Mount:
    spec = volume.spec
    return Mount(
        type=Mount.TYPE_VOLUME, source=name_of(volume), volume_driver=spec.driver, volume_driver_opts=spec.driver_opts
    )


def _is_privileged(view: View, name: str) -> bool:
    return policy_of(view.cluster, name)[0] == PRIVILEGE_POLICY_PRIVILEGED


def _refusal(view: View, subject: str, mount: Mount) -> RefusedError:
    """Make the refusal. It shows no value of an option, because one may be a password."""
    name = mount.source
    if not name or "{{" in name or view.named(VOLUME, name) or named_by_services(view)(name):
        name = "NEW_NAME"
    return RefusedError(
        f"{subject} names a share of a file server, which a user who is limited to namespaces may not choose",
        Remedy(
            action="Have an admin create a volume with these options in your namespace, and mount that.",
            cli=f"have an admin run 'swarm-cli volume create -o type={share_type(mount)} -o device=DEVICE -o o=OPTIONS "
            f"{name}', and mount that volume without options (compose: 'external: true' and 'name: {name}')",
            rpc="CreateVolume",
        ),
    )
