"""Walks relations between objects, such as `depends_on`."""

from collections.abc import Callable, Hashable, Iterable
from typing import TypeVar

T = TypeVar("T", bound=Hashable)


def reachable(starts: Iterable[T], neighbours: Callable[[T], Iterable[T]]) -> set[T]:
    """Return the starts, and all that their neighbours lead to. Cycles do no harm."""
    found = set(starts)
    unvisited = list(found)
    while unvisited:
        further = set(neighbours(unvisited.pop())) - found
        found |= further
        unvisited += further
    return found
