"""Finds what differs between two versions of a map, at a cost that follows the changes and not the size of the map.

Theory of operation
    Each write of a key adds a step to the trail that comes with the map. Versions share the steps of their common
    past, so walking back from both until the trails meet passes every key that can differ. Old steps are dropped; if
    the trails do not meet, the maps are compared in full.
"""

from collections.abc import Mapping

KEPT_STEPS = 2048  # at least, and at most twice as many


class Trail:
    """The latest write to one of several maps, and through `earlier` those before it."""

    __slots__ = ("earlier", "field", "key", "number")

    def __init__(self, earlier: "Trail | None", field: str, key: str) -> None:
        self.earlier = earlier
        self.field = field
        self.key = key
        self.number: int = 1 if earlier is None else earlier.number + 1
        if self.number % KEPT_STEPS == 0:
            self._drop_old_steps()

    def _drop_old_steps(self) -> None:
        step = self
        for _ in range(KEPT_STEPS):
            step = step.earlier or step
        step.earlier = None


def written_between(one: Trail | None, other: Trail | None, field: str) -> set[str] | None:
    """Return the keys of a map that either trail has written since they parted; None if that is not known."""
    keys: set[str] = set()
    while one is not None and other is not None:
        if one is other:
            return keys
        if one.number < other.number:
            one, other = other, one
        if one.field == field:
            keys.add(one.key)
        one = one.earlier
    return None


def differing_keys(old: Mapping[str, object], new: Mapping[str, object], among: set[str] | None = None) -> set[str]:
    """Return the keys whose values are not the very same in both maps."""
    if old is new:
        return set()
    if among is not None:
        return {key for key in among if old.get(key) is not new.get(key)}
    changed = {key for key, value in new.items() if key not in old or old[key] is not value}
    return changed | {key for key in old if key not in new}
