"""Notes: the remarks on a compose file that ask for nothing.

A warning means that something needs doing, so every deploy repeats it. A note only says how the cluster takes a key.
Plans show all notes, and a deploy those about what it introduces. Programs find both kinds among the warnings.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from swarm_api.control_pb2 import StackChange
from swarm_api.naming import name_in_stack
from swarm_api.objects_pb2 import ObjectKind
from swarm_api.syntax.field_names import key_of

if TYPE_CHECKING:  # a manager reads no YAML in its own process
    from swarm_api.compose.reader import Position

#: The keys whose fields a deploy changes when a key of a service changes, if they are not just its own.
_SHOWS_IN = {"volumes": ("volumes", "configs")}


class Note(str):  # noqa: SLOT000 - a text cannot have slots
    """A harmless warning."""

    position: "Position" = ("", "")  #: of the key that it is about, if that is known


class Objection(str):  # noqa: SLOT000 - likewise
    """A warning that refuses a deploy from cluster version 0.8 on. Other commands, such as `down`, go on."""


class UnsetWarning(str):  # noqa: SLOT000 - likewise
    """The warning that an empty string stands in for a variable."""

    variable = ""


def unset_warning(variable: str, sentence: str) -> UnsetWarning:
    """Mark a sentence as the warning of this variable."""
    warning = UnsetWarning(sentence)
    warning.variable = variable
    return warning


def note_at(position: "Position", sentence: str) -> Note:
    """Mark a sentence about a key as harmless."""
    note = Note(sentence)
    note.position = position
    return note


def is_news(note: Note, stack: str, changes: Sequence[StackChange]) -> bool:
    """Say whether a deploy has created the service or a network that the note is about, or changed the note's key."""
    section, short, *keys = note.position
    if section != "services":
        networks = (change for change in changes if change.kind == ObjectKind.OBJECT_KIND_NETWORK)
        return any(change.action == StackChange.ACTION_CREATED for change in networks)
    key = str(keys[0]) if keys else ""
    for change in changes:
        if change.kind == ObjectKind.OBJECT_KIND_SERVICE and change.name == name_in_stack(stack, str(short)):
            changed_keys = set(map(key_of, change.changed.split(", ")))
            return change.action == StackChange.ACTION_CREATED or not changed_keys.isdisjoint(_SHOWS_IN.get(key, [key]))
    return False
