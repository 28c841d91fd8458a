"""Which anonymous volumes are handed on from one task of a slot to the next."""

import re
from collections.abc import Collection
from pathlib import PurePosixPath

#: What the engine calls a volume that no one named.
ENGINE_GIVEN_NAME = re.compile(r"[0-9a-f]{64}")
_SCRATCH = ("/tmp", "/run", "/var/tmp", "/var/run", "/var/cache")  # noqa: S108 - paths in containers
#: Folders in those that have state: BIND keeps its dynamic zones and its keys there.
_STATE_IN_SCRATCH = ("/var/cache/bind",)
#: Folders whose files a build or a program makes again.
_GENERATED = frozenset(
    {
        *("node_modules", "bower_components", "vendor", "deps", "venv", ".venv"),
        *("build", "_build", "dist", "target", "bin", "obj", ".next", ".nuxt", "__pycache__"),
        *("tmp", "cache", ".cache"),
    }
)


def is_disposable(target: str, other_targets: Collection[str] = ()) -> bool:
    """Say whether a volume at this path is for scratch files, or only hides generated files of another mount.

    Example: next to a mount at /app, that holds for /app/node_modules, but not for /app/uploads.
    """
    path = PurePosixPath(target)
    inner_names = (path.relative_to(parent).parts for parent in path.parents if str(parent) in other_targets)
    is_scratch = any(map(path.is_relative_to, _SCRATCH)) and not any(map(path.is_relative_to, _STATE_IN_SCRATCH))
    return is_scratch or not _GENERATED.isdisjoint(next(inner_names, ()))
