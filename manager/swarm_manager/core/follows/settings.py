"""How a request changes the settings of a follow."""

from pathlib import PurePosixPath

from swarm_api.follow_state_pb2 import FollowSpec
from swarm_api.stack_follows_pb2 import FollowChange

from swarm_manager.core.state.objects import copy_of


def with_change(earlier: FollowSpec, change: FollowChange) -> FollowSpec:
    """Return the settings with those that the change gives."""
    spec = copy_of(earlier)
    for setting in ("branch", "path", "secret", "host_keys"):
        if change.HasField(setting):
            setattr(spec, setting, getattr(change, setting))
    for name in change.remove_variables:
        spec.variables.pop(name, None)
    spec.variables.update(change.variables)
    return spec


def omitted_sources(earlier: FollowSpec, new: FollowSpec) -> list[str]:
    """Name the branch and the path if new settings leave them out, and so would deploy something else."""
    omitted = []
    if earlier.branch and not new.branch:
        omitted.append(f"the branch {earlier.branch}")
    if PurePosixPath(earlier.path).parts and not new.path:
        omitted.append(f"the path {earlier.path}")
    return omitted
