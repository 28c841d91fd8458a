"""Which of a project's files go into a volume that containers have written.

It is a merge of three states: what the last deploy sent, what this one sends, and what the volume has. A change of the
user's is applied unless it could cost a program's data:

* A file that a container has changed stays, also after the user has copied it back into the project.
* Where both have changed a data file, the program has run on both sides. Its files belong together, so only code,
  settings and a site's pages and pictures arrive. The same holds after a dump was loaded.
* Only code and settings are deleted. Anything else may be data that this checkout of the project lacks, and the
  settings that are missing together with such a file stay, too.
"""

import posixpath
import re
from collections.abc import Callable, Container, Iterator, Mapping
from enum import Enum
from typing import NamedTuple

FOLDER = "folder"
SQLITE = "sqlite:"  #: begins the content of such a database
_CODE_OR_SETTINGS = re.compile(
    r".*\.(py|[cm]?js|tsx?|jsx|vue|php|rb|go|java|sh|pl|lua|s?css|conf|cfg|cnf|ini|toml|ya?ml|properties|template)"
)
_OF_SITE = re.compile(r".*\.(html?|md|map|svg|png|jpe?g|gif|webp|ico|woff2?|ttf)")  # no database consists of these
_LOG = re.compile(r"\D.*\.log")  # not 000003.log, which is a part of a database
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
    KEEP = "keep"  #: it stays as it is, and belongs to the containers from now on
    YIELD = "yield"  #: the same, but it is what the user has sent


Look = Callable[[str], FileState | None]


def merge(
    before: Mapping[str, FileState],
    sent: Mapping[str, FileState],
    look: Look,
    yielded: Container[str] = (),
    *,
    is_loaded: bool = False,
) -> list[tuple[Action, str]]:
    """Return the steps in their order. `look` says what the volume has; `yielded` paths belong to the containers."""
    changed = sorted(path for path in before.keys() | sent.keys() if before.get(path) != sent.get(path))
    actions = {path: list(_actions(path, before, sent.get(path), look, yielded)) for path in changed}
    files = [path for path in changed if actions[path] and _content(before.get(path) or sent.get(path)) != FOLDER]
    is_disputed = is_loaded or any(
        Action.KEEP in actions[path] and not _stands_alone(path, before, sent) for path in files
    )
    places_of_data = {_place(path, sent) for path in files if path not in sent and not _is_authored(path)}
    for path in files:
        if Action.REMOVE in actions[path]:
            stays = not is_code_or_settings(path) or _place(path, sent) in places_of_data
        else:
            stays = is_disputed and not _is_authored(path) and actions[path][0] not in (Action.SET_OWNER, Action.YIELD)
        if stays:
            actions[path] = [Action.KEEP]
    steps = [(action, path) for path in changed for action in actions[path]]
    removals = [step for step in reversed(steps) if step[0] is Action.REMOVE]
    return [*removals, *(step for step in steps if step[0] is not Action.REMOVE)]


def is_code_or_settings(path: str) -> bool:
    """Say whether a file of this name is one that people write, and programs read."""
    return bool(_CODE_OR_SETTINGS.fullmatch(path))


def _is_authored(path: str) -> bool:
    return is_code_or_settings(path) or bool(_OF_SITE.fullmatch(path))


def _place(path: str, sent: Container[str]) -> str:
    """Return the outermost folder around a lost file that the project has lost too, or else the file's own."""
    place = posixpath.dirname(path)
    while place and posixpath.dirname(place) not in sent and posixpath.dirname(place):
        place = posixpath.dirname(place)
    return place


def _actions(
    path: str, before: Mapping[str, FileState], new: FileState | None, look: Look, yielded: Container[str]
) -> Iterator[Action]:
    old, present = before.get(path), look(path)
    if old is not None and new is not None and old.content == new.content:
        if present is not None and present[1:] == old[1:] and (present.content == FOLDER) == (old.content == FOLDER):
            yield Action.SET_OWNER
    elif _content(present) == _content(new):
        if new is not None and new.content != FOLDER:
            yield Action.YIELD
    elif _is_containers(path, before, look, yielded):
        yield Action.KEEP
    elif new is None:
        yield Action.REMOVE
    elif old is None or present is None:
        yield Action.WRITE
    elif FOLDER in (old.content, new.content):
        yield from (Action.REMOVE, Action.WRITE)
    else:
        yield Action.REWRITE if old[1:] == new[1:] else Action.WRITE


def _is_containers(path: str, before: Mapping[str, FileState], look: Look, yielded: Container[str]) -> bool:
    files = _with_companions(path)
    if any(one in yielded for one in files):
        return True
    return any(_content(look(one)) != _content(before.get(one)) for one in files)


def _stands_alone(path: str, before: Mapping[str, FileState], sent: Mapping[str, FileState]) -> bool:
    """Say whether the file needs no others of its folder."""
    database = _DATABASE_SUFFIX.sub("", path)
    is_sqlite = any((_content(files.get(database)) or "").startswith(SQLITE) for files in (before, sent))
    return is_sqlite or bool(_LOG.fullmatch(posixpath.basename(path))) or _is_authored(path)


def _content(state: FileState | None) -> str | None:
    return None if state is None else state.content


def _with_companions(path: str) -> set[str]:
    database = _DATABASE_SUFFIX.sub("", path)
    return {path, *(database + suffix for suffix in _OF_DATABASE)}
