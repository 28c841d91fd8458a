"""Keeps teams from writing notes of images by hand: a note proves that they have built, pulled or run its image."""

from swarm_api.images.notes import NOTE_LABEL, noted_name
from swarm_api.kinds import CONFIG, name_of
from swarm_api.objects_pb2 import Config

from swarm_manager.core.access.team_images import guards_images
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import calling
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder) -> None:
    """Raise RefusedError if a team writes a note that the manager has not made."""
    if calling() is None or not guards_images(view, grants(view)):
        return
    for change in changes.change_set.changes:
        note = change.object.config
        if change.kind != CONFIG.number or not noted_name(note) or note.id in changes.notes:
            continue
        if note.id not in changes.followers and _claim(note) != _claim(view.configs.get(note.id)):
            raise RefusedError(
                f"The config {name_of(note)} has the label {NOTE_LABEL}, which only builds and pulls set; leave it out."
            )


def _claim(note: Config | None) -> tuple[str, str]:
    return ("", "") if note is None else (note.spec.annotations.labels.get(NOTE_LABEL, ""), noted_name(note))
