"""Lists of a container's files, for people."""

import posixpath
from collections.abc import Iterable

from swarm_api.text._quoting import on_one_line

MAX_NAMED = 10


def shown_path(target: str, path: str) -> str:
    """Return where a container has a path of its mount at `target`, as valid text."""
    inside = posixpath.join(target, path) if path else target
    return inside.encode(errors="replace").decode()


def shortened(paths: Iterable[str], limit: int = MAX_NAMED) -> list[str]:
    """Return at most `limit` names that cover all these absolute paths.

    Where there are too many, the deepest folder with several stands for them, as in `/app/data/`.
    """
    names = set(paths)
    for depth in range(max((name.count("/") for name in names), default=0), 0, -1):
        by_folder: dict[str, list[str]] = {}
        for name in sorted(names):
            if name.count("/") >= depth:
                by_folder.setdefault("/".join(name.split("/")[:depth]) + "/", []).append(name)
        for folder, inside in sorted(by_folder.items(), key=lambda item: -len(item[1])):
            if len(names) > limit and len(inside) > 1:
                names.difference_update(inside)
                names.add(folder)
    return sorted(names)


def listed(paths: Iterable[str]) -> str:
    """Return `/app/a.txt, files in /app/data/`."""
    names = map(on_one_line, shortened(paths))
    return ", ".join(f"files in {name}" if name.endswith("/") else name for name in names)
