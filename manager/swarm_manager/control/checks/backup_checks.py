"""Whether a backup policy can take effect in the present state."""

from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.backups import has_method
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.backups.moments import moment_warnings
from swarm_manager.core.backups.policies import paths_without_target, target_of, with_defaults
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.time_zones import zone_of


def check_policy(view: View, policy: BackupPolicy, subject: str, *, may_wait: bool = False) -> None:
    """Refuse a new policy whose target or time zone is unknown. With `may_wait`, it can precede the first target."""
    if policy.disabled:
        return
    if view.backup_targets or not may_wait:
        require_target(view, with_defaults(view, policy), subject)
    if zone_of(policy.time_zone) is None:
        raise RefusedError(
            f"{subject} has the unknown time zone {policy.time_zone[:60]!r}; use an IANA name such as Europe/Berlin."
        )


def refuse_restore_without_method(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    """Refuse a new `restore_after` without a consistency or a dump. Nobody is there to judge what it brings back."""
    if cluster_version(view.cluster) < Release(0, 8):
        return
    running = _restored_without_method(existing.spec) if existing else set()
    if paths := _restored_without_method(spec) - running:
        raise RefusedError(
            f"The backup of {min(paths)} in service {spec.annotations.name} has 'restore_after', which needs backups "
            "that are never torn; add 'consistency: pause' to its x-backup, or 'stop', a 'database' or a 'dump', or "
            "'consistency: live' if its files need not match each other."
        )


def _restored_without_method(spec: ServiceSpec) -> set[str]:
    automatic = (backup for backup in spec.backups if backup.policy.HasField("restore_after"))
    return {backup.path for backup in automatic if not has_method(backup.policy)}


def require_target(view: View, policy: BackupPolicy, subject: str) -> None:
    """Raise NotFoundError unless the policy's backups have a place to go."""
    if target_of(view, policy) is None:
        lacks = f"the target {policy.target[:60]!r}, which does not exist" if policy.target else "a target"
        raise NotFoundError(
            f"{subject} needs {lacks}",
            Remedy(action="Have an admin add the target.", cli="an admin adds one with 'swarm-cli backups target add'"),
        )


def backup_warnings(view: View, spec: ServiceSpec) -> list[str]:
    """Name the backups of a service that have no place to go, or whose schedules interfere."""
    placeless = [
        f"No backup of {path} in service {spec.annotations.name} is made, because the cluster has no target for "
        "it; an admin adds one with 'swarm-cli backups target add'."
        for path in paths_without_target(view, spec)
    ]
    return [*placeless, *moment_warnings(view, spec)]
