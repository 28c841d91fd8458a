"""`include`: whole compose files of other folders, as parts of this one.

Each included project has its own folder, to which its relative paths belong, and its own `.env`, over which the
variables of the including project win.  The including file overrides what it includes; what two included projects
define must be the same.
"""

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose.extends import rebased
from swarm_api.compose.file_source import DISK, FileSource
from swarm_api.compose.merge import merge
from swarm_api.compose.reader import Document, Override, Reset, untagged, without_tags
from swarm_api.compose.section import texts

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


def add_included(
    document: Document, folder: Path, read: ReadProject, depth: int, files: FileSource = DISK
) -> list[str]:
    """Put what the document includes in the place of its `include`; returns a sentence for each problem."""
    problems: list[str] = []
    brought: dict[tuple[str, str], Any] = {}
    for number, entry in enumerate(without_tags(untagged(document.data.pop("include", None))) or ()):
        where = document.where(("include", number))
        if depth > _MAX_DEPTH:
            raise TooLargeError(f"{where}: files include each other more than {_MAX_DEPTH} deep; is there a circle?")
        try:
            inclusion = _inclusion(entry, folder)
            other = read(inclusion)
        except TooLargeError:
            raise
        except ComposeError as error:
            problems += [f"{where}: {problem}" for problem in error.problems]
            continue
        for kind, name, value in _parts(other.data, inclusion.folder, folder, files):
            section = _section(document.data, kind)
            if (kind, name) not in brought:
                brought[kind, name] = value
                if not isinstance(section.get(name), (Override, Reset)):
                    section[name] = merge(value, section.get(name), (kind, name))
                    document.included[kind, name] = other
            elif brought[kind, name] != value:
                problems.append(f"{where}: {kind}.{name} is defined by another included file, too; rename one.")
    return problems


def _section(data: dict[str, Any], kind: str) -> dict[str, Any]:
    """The mapping to which objects of this kind are added."""
    if untagged(data.get(kind)) is None:
        data[kind] = Override({}) if isinstance(data.get(kind), Override) else {}
    section: dict[str, Any] = untagged(data[kind])
    return section


def _inclusion(entry: Any, folder: Path) -> Inclusion:
    options = entry if isinstance(entry, dict) else {"path": entry}
    paths = tuple(os.path.normpath(folder / path) for path in texts(options.get("path")))
    if not paths:
        raise ComposeError("the entry names no file; write 'path: FILE'.")
    chosen = options.get("project_directory")
    own_folder = Path(os.path.normpath(folder / chosen)) if chosen else Path(paths[0]).parent
    return Inclusion(paths, own_folder, tuple(str(folder / path) for path in texts(options.get("env_file"))))


def _parts(data: dict[str, Any], inner: Path, outer: Path, files: FileSource) -> Iterator[tuple[str, str, Any]]:
    """Each object of the included project, with its paths as seen from the including one."""
    for kind in _KINDS:
        for name, value in (data.get(kind) or {}).items():
            if kind == "services" and isinstance(value, dict):
                yield kind, name, rebased(value, inner, outer, files)
            elif isinstance(value, dict) and "file" in value:
                yield kind, name, value | {"file": str(inner / str(value["file"]))}
            else:
                yield kind, name, value
