"""The objects of a stack."""

from typing import Any

from swarm_api.kinds import KINDS, Kind, O, is_leaving, name_of
from swarm_api.naming import STACK_LABEL

from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.snapshot import View


def _stack_of(obj: Any) -> list[str]:
    labels = obj.spec.annotations.labels
    return [labels[STACK_LABEL]] if STACK_LABEL in labels else []


_by_stack: dict[int, Lookup[Any]] = {number: Lookup(kind, _stack_of) for number, kind in KINDS.items()}


def members_of(view: View, kind: Kind[O], stack: str) -> list[O]:
    """The objects of a kind that belong to a stack and were not removed, by name."""
    return sorted((obj for obj in _by_stack[kind.number].find(view, stack) if not is_leaving(obj)), key=name_of)
