"""Whether a backup policy can take effect in the present state."""

from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.backups.policies import target_of, with_defaults
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.time_zones import zone_of


def check_policy(view: View, policy: BackupPolicy, subject: str) -> None:
    """Refuse a new policy whose target or time zone is unknown."""
    if policy.disabled:
        return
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
            Remedy(action="Have an admin add the target.", cli="an admin adds one with 'swarm-cli backup-target add'"),
        )
