"""Compares the JSON output of a release with today's. New keys are always fine."""

import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

_TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")
_SHIFT_ERROR = timedelta(seconds=10)  # each command measures the shift again
#: What follows the tasks, the machine, the clock or a restore, and is not what a user has stored.
_VOLATILE = frozenset(
    (
        "version",
        "updated_at",
        "status",
        "manager_status",
        "description",
        "progress",
        "job_status",
        "restoration",
        "manager_keys",
    )
)
#: Releases up to 0.7 also printed `epoch` and `policy` under these keys.
_SECOND_NAMES = frozenset(("era", "allow_privileged"))


def time_shift(stored_cluster: Any, present_cluster: Any) -> timedelta | None:
    """Return how much later all times are shown: managers take a rest of over a year for a step of the clock."""
    shift = _between(stored_cluster["meta"]["created_at"], present_cluster["meta"]["created_at"])
    return shift if shift > timedelta(days=365) else None


def losses(stored: Any, present: Any, path: str, shift: timedelta | None = None) -> Iterator[str]:
    """Yield a line for each stored value that is missing or different. Objects in lists are matched by their ids."""
    if isinstance(stored, dict) and isinstance(present, dict):
        for key in sorted(stored.keys() - _VOLATILE - _SECOND_NAMES):
            yield from losses(stored[key], present.get(key), f"{path}.{key}", shift)
    elif isinstance(stored, list) and isinstance(present, list):
        had_ids = any(isinstance(item, dict) and "id" in item for item in stored)  # `id` may be a new key, too
        yield from losses(_keyed(stored, by_id=had_ids), _keyed(present, by_id=had_ids), path, shift)
    elif stored != present and not _is_shifted(stored, present, shift):
        yield f"{path} was {stored!r:.100} and is {present!r:.100}"


def in_present_form(command: str, document: Any) -> Any:
    """Translate output of 0.1.0, where enum values are in capitals and `inspect` of one object prints no list."""
    is_single = " inspect " in command
    return _lowered([document] if is_single else document)


def _is_shifted(stored: Any, present: Any, shift: timedelta | None) -> bool:
    if shift is None or not (_TIME.fullmatch(str(stored)) and _TIME.fullmatch(str(present))):
        return False
    return abs(_between(stored, present) - shift) < _SHIFT_ERROR


def _between(earlier: str, later: str) -> timedelta:
    return datetime.fromisoformat(later) - datetime.fromisoformat(earlier)


def _lowered(document: Any) -> Any:
    if isinstance(document, dict):
        return {key: _lowered(value) for key, value in document.items()}
    if isinstance(document, list):
        return list(map(_lowered, document))
    if isinstance(document, str) and re.fullmatch("[A-Z_]+", document):
        return {"READY_STATE": "ready", "PAUSE_UPDATE": "pause"}.get(document, document.lower())
    return document


def _keyed(items: list[Any], *, by_id: bool) -> dict[str, Any]:
    return {str(item.get("id", place) if by_id else place): item for place, item in enumerate(items)}
