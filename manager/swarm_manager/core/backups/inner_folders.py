"""Which other data a restore of a folder replaces with it."""

from collections.abc import Iterator

from swarm_api.kinds import VOLUME, name_of
from swarm_api.spec.host_paths import is_below

from swarm_manager.core.backups.policies import series_named
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import copy_on, place_of
from swarm_manager.core.state.snapshot import View


def inner_folders(view: View, path: str, node_name: str) -> Iterator[str]:
    """Yield the folders inside this one on a node that have backups of their own, or that other services write."""
    for folder in sorted(view.volumes.values(), key=name_of) if path.startswith("/") else ():
        name = name_of(folder)
        for copy in folder.data if name != path and is_below(name, path) else ():
            outer = copy_on(view.named(VOLUME, path), copy.node_id)
            if outer is None or place_of(view, copy) != node_name:
                continue
            is_written = copy.is_written or (folder.of_containers and not copy.only_found)
            has_other_writer = is_written and not set(services_of(copy)) <= set(services_of(outer))
            if has_other_writer or any(series.records for series in series_named(view, name)):
                yield name
