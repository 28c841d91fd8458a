"""Whether a backup policy can take effect in the present state."""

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
