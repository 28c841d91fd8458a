"""`include`: whole compose files of other folders, as parts of this one.

Each included project has its own folder, to which its relative paths belong, and its own `.env`, over which the
variables of the including project win.  What both define must be the same; an included file can be changed only by
others in the same `path`.
"""

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_api.compose import ComposeError
from swarm_api.compose.extends import rebased
from swarm_api.compose.reader import Document, Override, untagged, without_tags

_KINDS = ("services", "networks", "volumes", "secrets", "configs")
_MAX_DEPTH = 10


@dataclass(frozen=True, slots=True)
class Inclusion:
    """One entry of `include`."""

    paths: tuple[str, ...]
    folder: Path  # of the included project
    env_files: tuple[str, ...]


#: The included project's merged document, without `include`.
ReadProject = Callable[[Inclusion], Document]


def with_included(document: Document, folder: Path, read: ReadProject, depth: int) -> dict[str, Any]:
    """The document's data with everything that it includes."""
    data = {key: value for key, value in document.data.items() if key != "include"}
    problems = []
    for number, entry in enumerate(without_tags(untagged(document.data.get("include"))) or ()):
        where = document.where(("include", number))
        if depth > _MAX_DEPTH:
            raise ComposeError(f"{where}: files include each other more than {_MAX_DEPTH} deep; is there a circle?")
        inclusion = _inclusion(entry, folder, where)
        if missing := [path for path in inclusion.paths if not os.path.isfile(path)]:  # noqa: PTH113 - never raises
            problems += [f"{where}: the included file {path} does not exist." for path in missing]
            continue
        other = read(inclusion)
        for kind, name, value in _parts(other.data, inclusion.folder, folder):
            section = dict(untagged(data.get(kind)) or {})
            data[kind] = Override(section) if isinstance(data.get(kind), Override) else section
            if section.setdefault(name, value) != value:
                problems.append(f"{where}: {kind}.{name} of the included file is defined here, too; rename one.")
            document.included[kind, name] = other
    if problems:
        raise ComposeError(*problems)
    return data


def _inclusion(entry: Any, folder: Path, where: str) -> Inclusion:
    options = entry if isinstance(entry, dict) else {"path": entry}
    paths = tuple(os.path.normpath(folder / path) for path in _listed(options.get("path")))
    if not paths:
        raise ComposeError(f"{where}: the entry names no file; write 'path: FILE'.")
    chosen = options.get("project_directory")
    own_folder = Path(os.path.normpath(folder / chosen)) if chosen else Path(paths[0]).parent
    return Inclusion(paths, own_folder, tuple(str(folder / path) for path in _listed(options.get("env_file"))))


def _listed(value: Any) -> list[str]:
    return [] if value is None else [str(item) for item in (value if isinstance(value, list) else [value])]


def _parts(data: dict[str, Any], inner: Path, outer: Path) -> Iterator[tuple[str, str, Any]]:
    """Each object of the included project, with its paths as seen from the including one."""
    for kind in _KINDS:
        for name, value in (data.get(kind) or {}).items():
            if kind == "services" and isinstance(value, dict):
                yield kind, name, rebased(value, inner, outer)
            elif isinstance(value, dict) and "file" in value:
                yield kind, name, value | {"file": str(inner / str(value["file"]))}
            else:
                yield kind, name, value
