"""Which of a project's files go into a volume that containers have written.

It is a merge of three states: what the last deploy sent, what this one sends, and what the volume has. A change of the
user's is applied unless a container has changed the same file.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import NamedTuple

FOLDER = "folder"
#: SQLite keeps one database in these files. Any of them without the others destroys it.
_OF_DATABASE = ("", "-wal", "-shm", "-journal")
_DATABASE_SUFFIX = re.compile(r"-(wal|shm|journal)$")


class FileState(NamedTuple):
    """A file or folder, as far as a deploy sets it."""

    content: str  #: a digest, or FOLDER
    uid: int
    gid: int
    mode: int


class Action(Enum):
    """What becomes of a path."""

    REMOVE = "remove"
    WRITE = "write"  #: with the owner and mode that were sent
    REWRITE = "rewrite"  #: with those that it has, which a container may have set
    SET_OWNER = "set owner"
    KEEP = "keep"  #: both have changed it


Look = Callable[[str], FileState | None]


def merge(before: Mapping[str, FileState], sent: Mapping[str, FileState], look: Look) -> list[tuple[Action, str]]:
    """Return the steps in their order. `look` says what the volume has at a path."""
    changed = sorted(path for path in before.keys() | sent.keys() if before.get(path) != sent.get(path))
    steps = [(action, path) for path in changed for action in _actions(path, before, sent.get(path), look)]
    removals = [step for step in reversed(steps) if step[0] is Action.REMOVE]
    return [*removals, *(step for step in steps if step[0] is not Action.REMOVE)]


def _actions(path: str, before: Mapping[str, FileState], new: FileState | None, look: Look) -> Iterator[Action]:
    old, present = before.get(path), look(path)
    if old is not None and new is not None and old.content == new.content:
        if present is not None and present[1:] == old[1:] and (present.content == FOLDER) == (old.content == FOLDER):
            yield Action.SET_OWNER
    elif _content(present) == _content(new):
        return
    elif any(_content(look(other)) != _content(before.get(other)) for other in _with_companions(path)):
        if new is not None:
            yield Action.KEEP
    elif new is None:
        yield Action.REMOVE
    elif old is None or present is None:
        yield Action.WRITE
    elif FOLDER in (old.content, new.content):
        yield from (Action.REMOVE, Action.WRITE)
    else:
        yield Action.REWRITE if old[1:] == new[1:] else Action.WRITE


def _content(state: FileState | None) -> str | None:
    return None if state is None else state.content


def _with_companions(path: str) -> set[str]:
    database = _DATABASE_SUFFIX.sub("", path)
    return {path, *(database + suffix for suffix in _OF_DATABASE)}
