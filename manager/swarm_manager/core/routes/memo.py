"""Remembers results about snapshots, whose unchanged parts stay the same objects from commit to commit."""

from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")

_KEPT = 4  # readers are at different commits, and writes ask about the state that they would make


class Memo(Generic[T]):
    """The latest results of one computation. Equal results are one object, so callers can compare by identity."""

    def __init__(self) -> None:
        self._recent: tuple[tuple[tuple[object, ...], T], ...] = ()

    def get(self, inputs: tuple[object, ...], compute: Callable[[], T]) -> T:
        """Return the result for these very objects, which must be all that `compute` reads."""
        recent = self._recent
        for known, result in recent:
            if all(old is new for old, new in zip(known, inputs, strict=True)):
                return result
        computed = compute()
        result = next((earlier for _, earlier in recent if earlier == computed), computed)
        self._recent = ((inputs, result), *recent[: _KEPT - 1])
        return result
