"""Answers of the outside world, kept for as long as their records say (RFC 2308 for names that do not exist)."""

from dataclasses import dataclass

from swarm_worker.net.dns import wire

_MAX_ANSWERS, _MAX_ANSWER_BYTES = 1000, 1232  # together with the keys under 2 MB
_MAX_AGE_S = 3600


@dataclass(frozen=True, slots=True)
class _Entry:
    answer: bytes
    since: float
    until: float


class Cache:
    """A bounded number of answers; the oldest goes first."""

    def __init__(self) -> None:
        self._entries: dict[object, _Entry] = {}

    def clear(self) -> None:
        self._entries.clear()

    def put(self, key: object, answer: bytes, now: float) -> None:
        """Keep an answer, unless it may not be used a second time."""
        lifetime_s = min(wire.lifetime_s(answer), _MAX_AGE_S)
        if lifetime_s > 0 and len(answer) <= _MAX_ANSWER_BYTES:
            self._entries.pop(key, None)
            self._entries[key] = _Entry(answer, now, now + lifetime_s)
            if len(self._entries) > _MAX_ANSWERS:
                del self._entries[next(iter(self._entries))]

    def get(self, key: object, now: float) -> bytes | None:
        """The answer with the lifetimes that its records have left."""
        entry = self._entries.get(key)
        if entry is None:
            return None
        if now >= entry.until:
            del self._entries[key]
            return None
        return wire.aged(entry.answer, int(now - entry.since))
