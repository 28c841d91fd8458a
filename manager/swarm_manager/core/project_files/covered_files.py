"""Finds the new mounts with `x-files: cluster` that would replace deployed files of the folder around them."""

import os
from collections.abc import Iterator, Mapping, Sequence

from swarm_api.spec._sent_files import SentFiles, is_within
from swarm_api.spec.host_paths import canonical

from swarm_manager.core.project_files.deployed import DeployedStack
from swarm_manager.core.project_files.form import Decision
from swarm_manager.core.project_files.paths import Owner, Place
from swarm_manager.core.project_files.stored_files import Configs, Targets, inner_path, read_files


def covered_places(
    stack: DeployedStack, decisions: Sequence[Decision], finished: Mapping[str, Targets], configs: Configs
) -> Iterator[Place]:
    """Yield these places. `finished` has the new containers, and `configs` all that they mount."""
    for path in (decision.path for decision in decisions if decision.path.owner is Owner.CLUSTER):
        source = os.fsdecode(path.listed.facts.path)
        for place in (place for place in path.places if place.is_listed):
            old, target = stack.service(place.service).latest, place.target
            if target in old.mounts or old.copies_of(source, target):
                continue
            had = _from_outer_folder(stack, old, target)
            gets = read_files(finished[place.service].copies_of(source, target), target, configs)
            outer = old.mount_around(target)
            may_be_changed = outer is not None and any(stack.volumes(stack.folder_of(outer)))
            if had and (may_be_changed or not had.items() <= _contents(gets, "").items()):
                yield place


def _from_outer_folder(stack: DeployedStack, container: Targets, target: str) -> dict[str, bytes]:
    """Return what deploys have sent to a path as a part of the innermost folder around it."""
    outer = next(container.around(target), None)
    if outer is None:
        return {}
    if outer in container.mounts:
        files = stack.files(stack.folder_of(container.mounts[outer]))
    else:
        files = read_files(container.archives[outer], outer, stack.configs)
    return _contents(files, inner_path(canonical(target), canonical(outer)))


def _contents(files: SentFiles | None, top: str) -> dict[str, bytes]:
    if files is None:
        return {}
    return {
        inner_path(f"/{path}", f"/{top}"): files.entries[path].data for path in files.files if is_within(path, [top])
    }
