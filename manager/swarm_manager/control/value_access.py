"""The rule of `core/access/values.py` for what the door cannot find in an answer: texts and comparisons."""

from typing import Any

from swarm_api.kinds import Kind, Stored, kind_of

from swarm_manager.control.permitted import require
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.values import shows_values
from swarm_manager.core.state.snapshot import View
from swarm_manager.rpc.authorization import grants


def sees_values(view: View, kind: Kind[Any], name: str) -> bool:
    """Say whether the caller gets the values of the object of this name."""
    return shows_values(view, grants(view), kind.noun, name)


def require_values(view: View, existing: Stored) -> None:
    """Raise DeniedError unless the caller gets the object's values: "unchanged" would confirm a guess of them."""
    kind, name = kind_of(existing), permission_name(existing)
    if not sees_values(view, kind, name):
        require(view, ["update"], kind.noun, name)
