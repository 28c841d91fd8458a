"""What a watch must show: every change after its beginning, each once, in the order of their versions.

A watch moves from manager to manager, and continues after the version that it saw last.  Where no manager remembers
that version, it begins again with the next version; for the judge that is another watch.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from tests.linearizability.history import Operation, Outcome, Verb

#: What happened to one object: (action, name, tag).
Change = tuple[str, str, str]


@dataclass(frozen=True, slots=True)
class Seen:
    """One message of a watch; one without changes says how far the watch has come."""

    watch: str
    version: int
    changes: tuple[Change, ...] = ()


def watch_faults(history: Iterable[Operation], messages: Sequence[Seen]) -> list[str]:
    """A sentence for each promise that a watch broke."""
    watches: dict[str, list[Seen]] = defaultdict(list)
    for message in messages:
        watches[message.watch].append(message)
    faults = [fault for watch, seen in watches.items() for fault in _order_faults(watch, seen)]
    if faults:
        return faults  # after these, missing changes say nothing new
    happened = _everything(history, messages)
    return [fault for watch, seen in watches.items() for fault in _missing(watch, seen, happened)]


def _order_faults(watch: str, seen: Sequence[Seen]) -> Iterable[str]:
    last = seen[0].version
    for message in seen[1:]:
        if message.changes and message.version <= last:
            yield f"{watch} showed version {message.version} after it had shown {last}: {_describe(message.changes)}"
        elif message.version < last:
            yield f"{watch} went back from version {last} to {message.version}"
        last = max(last, message.version)


def _everything(history: Iterable[Operation], messages: Iterable[Seen]) -> Mapping[int, frozenset[Change]]:
    """What any watch showed, and what clients know to have written, by version."""
    found: dict[int, set[Change]] = defaultdict(set)
    for message in messages:
        found[message.version].update(message.changes)
    for write in history:
        if write.outcome is Outcome.OK and write.version and write.verb in (Verb.CREATE, Verb.UPDATE):
            found[write.version].add((write.verb, write.name, write.tag))
    return {version: frozenset(changes) for version, changes in found.items()}


def _missing(watch: str, seen: Sequence[Seen], happened: Mapping[int, frozenset[Change]]) -> Iterable[str]:
    began, ended = seen[0].version, seen[-1].version
    shown = {message.version: set(message.changes) for message in seen[1:] if message.changes}
    for version in sorted(version for version in happened if began < version <= ended):
        if missed := happened[version] - shown.get(version, set()):
            yield f"{watch} left out {_describe(missed)} of version {version}"


def _describe(changes: Iterable[Change]) -> str:
    return ", ".join(" ".join(part for part in change if part) for change in sorted(changes))
