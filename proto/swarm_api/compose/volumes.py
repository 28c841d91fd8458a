"""What a service mounts, in the long form: its own `volumes`, and those that `volumes_from` lends it."""

import posixpath
from dataclasses import dataclass, replace
from functools import partial
from pathlib import PurePosixPath
from typing import Any

from swarm_api.compose import TooLargeError
from swarm_api.compose._short_volumes import long_form
from swarm_api.compose.load import Project
from swarm_api.compose.reader import Position
from swarm_api.compose.section import Section, Warnings
from swarm_api.spec.anonymous_volumes import is_disposable

_MAX_ENTRIES = 1000  # of one service
_MAX_LENDERS = 20


@dataclass(frozen=True, slots=True)
class Volume:
    """An entry of `volumes`.

    Compose hands an anonymous volume on to the next container.  Here that takes a name, which is made of `kept_as` and
    `suffix`.  One for scratch files gets none. Nor does one inside another mount, which may only hide a part of that:
    its node keeps it once it is written, unless it is disposable.
    """

    keys: dict[str, Any]
    position: Position
    kept_as: str = ""
    suffix: str = ""


def volumes_of(project: Project, short: str, warnings: Warnings) -> list[Volume]:
    """One volume for each target; the service's own win.  ComposeError for one that cannot be read or lent."""
    found: dict[str, Volume] = {}
    left, seen = [(short, False)], set()
    while left:
        name, is_read_only = left.pop()
        if name in seen:
            continue
        seen.add(name)
        if len(seen) > _MAX_LENDERS + 1:
            place = Section({}, ("services", short, "volumes_from"), warnings)
            raise place.error(f"it leads to more than {_MAX_LENDERS} services; name the volumes", kind=TooLargeError)
        section = Section(project.defined[name], ("services", name), warnings)
        for volume in _own_volumes(project, name, section):
            keys = volume.keys | ({"read_only": True} if is_read_only else {})
            found.setdefault(volume.keys.get("target", ""), replace(volume, keys=keys))
        for entry, position in section.items("volumes_from"):
            lender = project.lender(entry)
            if lender is None:
                raise section.error(
                    f"{entry!r} is not a service of the file: mount its volumes by their names", position
                )
            if not project.defined[lender].keys() & {"volumes", "volumes_from"}:
                warnings.add(position, f"has no effect: list the volumes of the image in the 'volumes' of {lender}.")
            left.append((lender, is_read_only or entry.endswith(":ro")))
    return list(found.values())


def _own_volumes(project: Project, short: str, section: Section) -> list[Volume]:
    volumes = long_volumes(section)
    is_lent = short in project.lenders
    targets = {volume.keys.get("target", "") for volume in volumes}

    def named(volume: Volume) -> Volume:
        if volume.keys.get("type") != "volume" or volume.keys.get("source"):
            return volume
        target = PurePosixPath(volume.keys.get("target", ""))
        is_inner = any(str(parent) in targets for parent in target.parents)
        if not is_lent and (is_inner or is_disposable(str(target))):
            return volume
        return replace(volume, kept_as=f"{short}:{target}", suffix="" if is_lent else "-{{.Task.Slot}}")

    return list(map(named, volumes))


def long_volumes(section: Section) -> list[Volume]:
    """Take `volumes`, as they are written."""
    found, items = [], section.items("volumes")
    if len(items) > _MAX_ENTRIES:
        raise section.error(f"it has more than {_MAX_ENTRIES} volumes; mount fewer", kind=TooLargeError)
    for item, position in items:
        parse = partial(long_form, warn=partial(section.warnings.add, position))
        keys = (
            dict(item)
            if isinstance(item, dict)
            else section.warnings.attempt(partial(section.parsed, item, parse, position))
        )
        if keys is None:
            continue
        if keys.get("target"):
            keys["target"] = posixpath.normpath(keys["target"]).replace("//", "/")  # POSIX keeps two at the start
        found.append(Volume(keys, position))
    return found
