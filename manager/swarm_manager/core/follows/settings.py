"""How a request changes the settings of a follow."""

from pathlib import PurePosixPath
from typing import NamedTuple

from swarm_api.follow_state_pb2 import FollowSpec
from swarm_api.stack_follows_pb2 import FollowChange

from swarm_manager.core.state.objects import copy_of

FOLDER = "folder"


class Gift(NamedTuple):
    """Something that a person has allowed previews to use."""

    kind: str
    name: str
    is_writable: bool


def given_by(spec: FollowSpec) -> list[Gift]:
    """Return what the settings allow previews to use. `checks.py` judges how that is written."""
    gifts = []
    for text in filter(None, spec.previews.allowed):
        kind, _, name = text.removesuffix(":rw").partition(":")
        gifts.append(Gift(kind, name, text.endswith(":rw")))
    return gifts


def with_change(earlier: FollowSpec, change: FollowChange) -> FollowSpec:
    """Return the settings with those that the change gives."""
    spec = copy_of(earlier)
    for setting in ("branch", "path", "secret", "host_keys"):
        if change.HasField(setting):
            setattr(spec, setting, getattr(change, setting))
    for name in change.remove_variables:
        spec.variables.pop(name, None)
    spec.variables.update(change.variables)
    if change.previews.allowed:
        del spec.previews.allowed[:]
    if change.previews.ListFields():
        spec.previews.MergeFrom(change.previews)
        spec.previews.allowed[:] = list(filter(None, spec.previews.allowed))
    return spec


def omitted_sources(earlier: FollowSpec, new: FollowSpec) -> list[str]:
    """Name the branch and the path if new settings leave them out, and so would deploy something else."""
    omitted = []
    if earlier.branch and not new.branch:
        omitted.append(f"the branch {earlier.branch}")
    if PurePosixPath(earlier.path).parts and not new.path:
        omitted.append(f"the path {earlier.path}")
    return omitted
