"""The assignments of one node, and the difference between two versions of them.

Theory of operation
    All nodes of a network are sent the same about it: with a thousand nodes in the ingress network, a thousand times
    the thousand gateways.  So a node's assignments consist of parts: its own, and one for each network, which the nodes
    share.  Each assignment is serialized once, and the difference between two versions of a shared part is computed
    once.  This works because serialized messages can be concatenated: their repeated fields add up.  A node is sent all
    gateways but its own.

    A node is also sent a digest of each part, and shows these to the next leader.  What that one recognizes, it need
    not send again.  Only leaders compute digests: one of another release that serializes differently just sends more.
"""

import hashlib
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property
from itertools import filterfalse
from typing import NamedTuple

from swarm_api.dispatcher_pb2 import Assignment, SessionMessage
from swarm_api.naming import OWN_PART
from swarm_api.objects_pb2 import Network, Task

from swarm_manager.core.state.trail import differing_keys

Pieces = Mapping[str, bytes]  # serialized pieces of a SessionMessage, by the key of the assignment


def piece_of(item: Assignment) -> bytes:
    """The piece of a message that sets an assignment; equal assignments give equal bytes."""
    return SessionMessage(set=[item]).SerializeToString(deterministic=True)


@dataclass(frozen=True, eq=False)
class Part:
    """Assignments that belong together and, for those of routes.py, what they were computed from."""

    pieces: Pieces
    inputs: tuple[object, ...] = ()

    def updated(self, items: Mapping[str, Assignment | None]) -> "Part":
        """Return the part with these items, which get their keys here; None removes one. Itself, if none differs."""
        changed: dict[str, bytes] = {}
        for key, item in items.items():
            if item is not None:
                item.key = key
                changed[key] = piece_of(item)
        removed = [key for key, item in items.items() if item is None and key in self.pieces]
        if not removed and changed.items() <= self.pieces.items():
            return self
        pieces = {**self.pieces, **changed}
        for key in removed:
            del pieces[key]
        return Part(pieces)

    def __getitem__(self, key: str) -> Assignment:
        return SessionMessage.FromString(self.pieces[key]).set[0]

    def __iter__(self) -> Iterator[str]:
        return iter(self.pieces)

    @cached_property
    def digest(self) -> bytes:
        """Identifies the content, on any manager."""
        return hashlib.sha256(b"".join([self.pieces[key] for key in sorted(self.pieces)])).digest()


NO_PART = Part({})


@dataclass(frozen=True, slots=True, eq=False)
class TaskPart:
    """The share of a node's own part that its tasks give, and what it was computed from (task_part.py)."""

    part: Part = NO_PART
    tasks: Mapping[str, Task] = field(default_factory=dict)
    hostname: str = ""  # which the tasks carry
    data_version: object = None
    files: Counter[str] = field(default_factory=Counter)  # how often the tasks use each, by its key
    networks: Counter[str] = field(default_factory=Counter)  # the same, by id


@dataclass(frozen=True, slots=True, eq=False)
class Memberships:
    """The share of a node's own part that its networks give, and what it was computed from."""

    part: Part = NO_PART
    settings: tuple[object, ...] = ()
    networks: Mapping[str, Network] = field(default_factory=dict)
    gateway_keys: Mapping[str, str] = field(default_factory=dict)  # of the node's own, by network


@dataclass(frozen=True, slots=True, eq=False)
class NodeAssignments(Mapping[str, Assignment]):
    """All that a node is sent, by key."""

    own: Part
    shared: Mapping[str, Part]  # by network, and those of routes.py
    excluded: frozenset[str]  # keys of the shared parts that this node is not sent
    tasks: TaskPart = field(default_factory=TaskPart)
    memberships: Memberships = field(default_factory=Memberships)

    @property
    def parts(self) -> dict[str, Part]:
        """All parts by name."""
        return dict(self.shared) if self.own is NO_PART else {OWN_PART: self.own, **self.shared}

    def digests(self) -> dict[str, bytes]:
        """The digest of each part."""
        return {name: part.digest for name, part in self.parts.items()}

    def __getitem__(self, key: str) -> Assignment:
        if key not in self.excluded:
            for part in self.parts.values():
                if key in part.pieces:
                    return part[key]
        raise KeyError(key)

    def __iter__(self) -> Iterator[str]:
        for part in self.parts.values():
            yield from (key for key in part if key not in self.excluded)

    def __len__(self) -> int:
        return sum(1 for _ in self)


NOTHING = NodeAssignments(NO_PART, {}, frozenset())


class _Difference(NamedTuple):
    """What to set and to remove of a part, sorted by key."""

    set: Pieces
    removed: Pieces


class Differences:
    """Computes differences between assignments; each pair of shared parts is compared once."""

    def __init__(self) -> None:
        self._between_shared = cache(_compared)

    def between(self, old: NodeAssignments, new: NodeAssignments) -> bytes:
        """The serialized fields `set` and `removed` of a SessionMessage that turn `old` into `new`; empty if equal."""
        own = _compared(old.own, new.own)
        pieces = [*own.set.values(), *own.removed.values()]
        for name in sorted(differing_keys(old.shared, new.shared)):
            difference = self._between_shared(old.shared.get(name, NO_PART), new.shared.get(name, NO_PART))
            pieces += [piece for key, piece in difference.set.items() if key not in new.excluded]
            pieces += [piece for key, piece in difference.removed.items() if key not in old.excluded]
        return b"".join(pieces)


def _compared(old: Part, new: Part) -> _Difference:
    if old is new:
        return _Difference({}, {})
    removed = sorted(filterfalse(new.pieces.__contains__, old.pieces))
    return _Difference(
        dict(sorted(filterfalse(old.pieces.items().__contains__, new.pieces.items()))),
        {key: SessionMessage(removed=[key]).SerializeToString() for key in removed},
    )
