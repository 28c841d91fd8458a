"""Finds the written copies that a project's folder has on one node.

Until its first write is known, each release of a folder has its own volume. So if an old and a new task both write
during an update, neither sees the other's files. Nothing is merged or deleted; the user is told how to join them.
"""

from collections import defaultdict
from typing import NamedTuple

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.project_folders import open_folders

from swarm_manager.core.data.copies import Copy, folder_copies_by_age, holds_data, place_of
from swarm_manager.core.data.sharing import Copies, copies_for
from swarm_manager.core.state.snapshot import View


class Rivals(NamedTuple):
    """The copies of the folder that a service mounts at `target`."""

    target: str
    copies: list[tuple[Volume, Copy]]


def rival_copies(view: View, service: Service) -> Rivals | None:
    """Return those of the first such folder that the service may write."""
    for mount in open_folders(service.spec.task.container):
        if mount.read_only or copies_for(view, service, mount) is Copies.SEPARATE:
            continue
        by_node: dict[str, list[tuple[Volume, Copy]]] = defaultdict(list)
        for volume, copy in folder_copies_by_age(view, mount.project_folder, unclaimed=True):
            if holds_data(copy) and not copy.awaits_deploy:
                by_node[copy.node_id].append((volume, copy))
        if copies := next((found for found in by_node.values() if len(found) > 1), None):
            return Rivals(mount.target, copies)
    return None


def about_rivals(view: View, rivals: Rivals) -> tuple[str, str]:
    """Return the cause and the remedy. Neither is a whole sentence."""
    names = " and ".join(name_of(volume) for volume, _ in rivals.copies)
    _, copy = rivals.copies[0]
    cause = f"containers have written to separate copies of {rivals.target}, the volumes {names}"
    remedy = (
        "stop their services, save each volume with 'swarm-cli volume backup NAME FILE', remove all but one with "
        "'swarm-cli volume rm NAME', deploy, and add the files that it lacks"
    )
    return f"{cause} on {place_of(view, copy)}", remedy
