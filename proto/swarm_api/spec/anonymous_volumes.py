"""Which anonymous volumes are handed on from one task of a slot to the next."""

import re
from collections.abc import Collection
from pathlib import PurePosixPath

#: What the engine calls a volume that no one named.
ENGINE_GIVEN_NAME = re.compile(r"[0-9a-f]{64}")
_SCRATCH = ("/tmp", "/run", "/var/tmp", "/var/run", "/var/cache")  # noqa: S108 - paths in containers


def is_disposable(target: str, other_targets: Collection[str] = ()) -> bool:
    """Say whether a volume at this path is for scratch files, or only hides a part of another mount."""
    path = PurePosixPath(target)
    return any(str(parent) in other_targets for parent in path.parents) or any(map(path.is_relative_to, _SCRATCH))
