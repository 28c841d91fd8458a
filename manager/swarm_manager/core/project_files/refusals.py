"""What a deploy must not do with a project's paths. Each check raises FolderError, before anything is changed."""

import math
import os
from collections.abc import Iterator, Mapping, Sequence

import yaml
from swarm_api.spec._sent_files import ALL_NAMED
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.text._file_names import shown_path
from swarm_api.text._quoting import shell_word
from swarm_api.types_pb2 import Mount, Remedy

from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.project_files.conflicts import conflicts_of
from swarm_manager.core.project_files.deployed import Deployed, DeployedStack
from swarm_manager.core.project_files.form import Decision
from swarm_manager.core.project_files.paths import Deploy, Owner, Place, ProjectPath
from swarm_manager.core.project_files.stored_files import Targets


def require_files(deploy: Deploy, path: ProjectPath, deployed: Deployed) -> None:
    """Refuse a checkout that lacks a folder which is its own."""
    listed = path.listed
    if path.owner is not Owner.CHECKOUT or listed.facts.is_edit or not path.places:
        return
    shown = shown_path("", os.fsdecode(listed.facts.path))
    if not listed.entries:
        raise FolderError(
            f"This checkout lacks {shown}, whose mount has 'x-files: checkout', so nothing was changed; build it, or "
            "deploy from a checkout that has it."
        )
    is_empty = not listed.files and not any(item.is_data for item in listed.facts.left_out)
    if is_empty and deployed.may_have_files and "" not in deploy.overwrites(path.places):
        raise FolderError(
            f"In this checkout {shown} is empty, and its mount has 'x-files: checkout', so nothing was changed",
            Remedy(
                action="Build it, or have the deployed files at its target overwritten.",
                cli="build it, or remove all deployed files with "
                f"--overwrite-files={shell_word(path.places[0].target)}",
            ),
        )


def check_overwrites(deploy: Deploy, stack: DeployedStack, decisions: Sequence[Decision]) -> None:
    """Refuse to overwrite a path without files, or a file that a service would go on writing once it is set aside."""
    for decision in decisions:
        is_set_aside = decision.volume and decision.volume.terms.overwrite and decision.is_written
        if is_set_aside and (writer := next(stack.absent_writers(decision.path.name), None)):
            raise FolderError(
                f"Service {writer} may have the files open that would be overwritten; deploy it too, or stop it first."
            )
    targets = {canonical(place.target) for one in decisions if one.has_files for place in one.path.places}
    for asked in sorted(set(deploy.request.overwrite_files) - {ALL_NAMED}):
        if targets.isdisjoint(with_parents(canonical(asked))):
            raise FolderError(
                f"{asked} cannot be overwritten, because this deploy sends no files there; name a path that a "
                "container has in a folder of the project."
            )


def refuse_conflicts(deploy: Deploy, decisions: Sequence[Decision]) -> None:
    """Refuse a deploy whose files cannot all arrive."""
    conflicts = (conflict for decision in decisions for conflict in conflicts_of(decision))
    if deploy.is_finalized and (conflict := next(conflicts, None)):
        raise FolderError(*conflict.refusal())


def require_node_paths(stack: DeployedStack, specs: Mapping[str, Targets]) -> None:
    """Refuse to give up a folder's data for a path that only the user's computer has. No consent would help."""
    for service, spec in specs.items():
        for bind in (mount for mount in spec.mounts.values() if mount.type == Mount.TYPE_BIND):
            if stack.would_lose_volume(service, bind):
                raise FolderError(
                    f"{bind.source} cannot be sent and no node has it, so service {service} would lose sight of its "
                    f"data at {bind.target}; move its large files into the image."
                )


def require_inner_mounts(stack: DeployedStack, decisions: Sequence[Decision], specs: Mapping[str, Targets]) -> None:
    """Refuse unless each service that sees a path with `x-files` through an outer mount has got its volume."""
    lines: dict[str, list[str]] = {}
    for path in (decision.path for decision in decisions if decision.path.owner is not Owner.UNSTATED):
        for service, line in _missing_lines(stack, path, specs):
            lines.setdefault(service, []).append(line)
    if lines:
        additions = (f"to the volumes of {service}: {', '.join(own)}" for service, own in lines.items())
        raise FolderError(
            "An outer mount would not show the files of a path that has 'x-files', so nothing was changed; "
            f"add {'; and '.join(additions)}"
        )


def _missing_lines(stack: DeployedStack, path: ProjectPath, specs: Mapping[str, Targets]) -> Iterator[tuple[str, str]]:
    def volume_at(place: Place) -> Mount | None:
        mount = specs[place.service].mounts.get(place.target)
        return mount if mount is not None and stack.folder_of(mount) == path.name else None

    own = [volume_at(place) for place in path.own_places if not place.takes_any_node]
    is_volume = all(mount is not None for mount in own)
    is_only_read = bool(own) and all(mount is None or mount.read_only for mount in own)
    for place in path.places:
        if place.is_nested and place.is_listed and (volume_at(place) is None or not is_volume):
            outer = specs[place.service].mount_around(place.target)
            yield place.service, _line(path, place, read_only=is_only_read or outer is None or outer.read_only)


def _line(path: ProjectPath, place: Place, *, read_only: bool) -> str:
    keys: dict[str, object] = {
        "type": "bind",
        "source": f"./{os.fsdecode(path.listed.facts.path)}",
        "target": place.target,
        "x-files": path.owner.name.lower(),
    }
    if read_only:
        keys["read_only"] = True
    return yaml.safe_dump(keys, default_flow_style=True, sort_keys=False, width=math.inf).strip()
