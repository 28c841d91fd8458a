"""Which anonymous volumes are handed on from one task of a slot to the next."""

import re
from collections.abc import Collection
from pathlib import PurePosixPath

#: What the engine calls a volume that no one named.
ENGINE_GIVEN_NAME = re.compile(r"[0-9a-f]{64}")
_SCRATCH = ("/tmp", "/run", "/var/tmp", "/var/run", "/var/cache")  # noqa: S108 - paths in containers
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
    return not _GENERATED.isdisjoint(next(inner_names, ())) or any(map(path.is_relative_to, _SCRATCH))
