"""What people call an anonymous volume: `shop_db:/data`, or `shop_db.2:/data` for the second replica's.

Theory of operation
    The state and all decisions know only the engine's 64 digits. Requests are looked up here, and whatever leaves a
    manager for a person passes `spell_out`, so no sentence has to know the difference.

    A slot can have had several volumes at one path. The name means the one that the slot has now, and the others keep
    their digits: a command that is copied from a sentence must reach the volume that the sentence is about.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from swarm_api.backup_state_pb2 import BackupSeries, BackupSeriesSpec
from swarm_api.control_pb2 import StackChange
from swarm_api.kinds import BACKUP_SERIES, VOLUME, name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.spec.host_paths import canonical, data_name
from swarm_api.specs_pb2 import Standalone

from swarm_manager.core.data.claims import slots_of
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.snapshot import View

#: Says whether the reader may see the volumes of a service.
MaySee = Callable[[str], bool]

#: The fields that hold sentences, in whichever message.
_SENTENCES = frozenset(
    {"cause", "cli", "effects", "err", "error", "errors", "in_place", "message", "notes", "objections", "reason"}
    | {"refusals", "removal_error", "state_warning", "title", "waiting_for", "waits_for", "warnings"}
)
_SHOWN_NAME = "shown_name"
#: The digits stay where they are part of a path, where Docker needs them, and where a sentence gives them for a mount.
_DIGITS = re.compile(r"(?<![\w/:@=-])(?<!docker volume rm )(?<!anonymous volume )[0-9a-f]{64}(?![\w/-]|\.\w)")
_NEEDS_NO_QUOTES = re.compile(r"[\w./:@+-]+")


def _label(service: str, slot: int, node_name: str, target: str) -> str:
    replica = {0: f".{node_name}", 1: ""}.get(slot, f".{slot}")
    return f"{service}{replica}:{target}"


def _labels_of_volume(volume: Volume) -> list[str]:
    origin = volume.anonymous
    node_name = volume.data[0].node_name if volume.data else ""
    return [_label(origin.service, origin.slot, node_name, origin.target)] if origin.target else []


def _labels_of_series(series: BackupSeries) -> list[str]:
    spec = series.spec
    if not spec.anonymous_target:
        return []
    return [_label(spec.owner, min(slots_of(spec, spec.owner), default=0), spec.node_name, spec.anonymous_target)]


_volumes = Lookup(VOLUME, _labels_of_volume)
_series = Lookup(BACKUP_SERIES, _labels_of_series)
_series_by_digits = Lookup(BACKUP_SERIES, lambda series: [name_of(series)] if series.spec.anonymous_target else [])


def _spellings(text: str) -> list[str]:
    replica, colon, path = text.partition(":/")
    path = canonical(f"/{path}")
    return [f"{replica}:{path}", f"{replica.removesuffix('.1')}:{path}"] if colon else []


def volumes_called(view: View, text: str) -> list[Volume]:
    """Return the anonymous volumes that a service and path may mean."""
    found = sorted(_volumes.find(view, *_spellings(text)), key=name_of)
    return [volume for volume in found if volume.anonymous.heir] or found


def volume_name(view: View, text: str, may_see: MaySee) -> str:
    """Return the name under which the state knows the volume or folder that a user has named."""
    called = [volume for volume in volumes_called(view, text) if may_see(volume.anonymous.service)]
    return name_of(called[0]) if len(called) == 1 else data_name(text)


def backup_name(view: View, text: str, may_see: MaySee) -> str:
    """Return the name of the backups that a user has named. They may be of a volume that the slot had before."""
    current = volume_name(view, text, may_see)
    names = {name_of(series) for series in _series.find(view, *_spellings(text)) if may_see(series.spec.owner)}
    return min(names) if len(names) == 1 and current not in names else current


def shown_name(view: View, name: str, may_see: MaySee) -> str:
    """Return the service and path that stand for just this volume; else its name."""
    if (volume := view.named(VOLUME, name)) is not None:
        labels = [label for label in _labels_of_volume(volume) if volume_name(view, label, may_see) == name]
    else:
        of_backups = (label for series in _series_by_digits.find(view, name) for label in _labels_of_series(series))
        labels = [label for label in of_backups if _means_backups(view, label, name, may_see)]
    return next(filter(_NEEDS_NO_QUOTES.fullmatch, labels), name)


def _means_backups(view: View, label: str, name: str, may_see: MaySee) -> bool:
    """Only in a stack does the slot's next volume continue the backups of a deleted one."""
    is_continued = all(volume.anonymous.heir == volume.anonymous.service for volume in volumes_called(view, label))
    return is_continued and backup_name(view, label, may_see) == name


def has_shown_names(view: View) -> bool:
    """Say whether there are such names."""
    return bool(_volumes.ids_by_key(view) or _series.ids_by_key(view))


def in_words(view: View, sentence: str, may_see: MaySee = lambda _: True) -> str:
    """Return the sentence with services and paths in place of digits."""
    return _DIGITS.sub(lambda digits: shown_name(view, digits[0], may_see), sentence)


def may_name_volumes(message: Any) -> bool:
    """Say whether `spell_out` can change a message of this type."""
    return bool(_fields_to_visit(message.DESCRIPTOR))


def spell_out(view: View, message: Message, may_see: MaySee = lambda _: True) -> None:
    """Change the message's sentences, and fill in its shown names. Fields with names keep their digits."""
    for field in _fields_to_visit(message.DESCRIPTOR):
        value = getattr(message, field.name)
        if field.name == _SHOWN_NAME:
            name = _named_by(message)
            if (shown := shown_name(view, name, may_see)) != name:
                setattr(message, _SHOWN_NAME, shown)
        elif field.message_type is not None:
            for part in _parts(message, field):
                spell_out(view, part, may_see)
        elif field.is_repeated:
            value[:] = [in_words(view, sentence, may_see) for sentence in value]
        elif value:
            setattr(message, field.name, in_words(view, value, may_see))


def _named_by(message: Any) -> str:
    if isinstance(message, Volume):
        return name_of(message)
    if isinstance(message, BackupSeriesSpec):
        return message.annotations.name
    return str(message.name if isinstance(message, StackChange) else message.volume)


def _parts(message: Message, field: FieldDescriptor) -> Iterator[Message]:
    value = getattr(message, field.name)
    if not field.is_repeated:
        return iter((value,) if message.HasField(field.name) else ())
    return iter(value.values() if isinstance(value, Mapping) else value)


@cache
def _fields_to_visit(kind: Descriptor) -> tuple[FieldDescriptor, ...]:
    return tuple(field for field in kind.fields if _leads_to_names(field, frozenset()))


def _names_a_volume(field: FieldDescriptor) -> bool:
    return field.name == _SHOWN_NAME and field.containing_type is not Standalone.DESCRIPTOR  # that names a container


def _leads_to_names(field: FieldDescriptor, seen: frozenset[str]) -> bool:
    kind = field.message_type
    if kind is None:
        return field.type == field.TYPE_STRING and (field.name in _SENTENCES or _names_a_volume(field))
    return kind.full_name not in seen and any(_leads_to_names(inner, seen | {kind.full_name}) for inner in kind.fields)
