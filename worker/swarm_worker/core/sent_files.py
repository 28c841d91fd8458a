"""Which of a release's files go into a volume that containers have written.

It is a merge of three states: what deploys have put there, what this release has, and what the volume has. The rule is
the table in docs/reference/project-files.md, and `merge` applies it in two passes:

1. Each path gets its own `Fate`. A change of the user's is a conflict if a container has written that file.
2. A conflict holds back the changes of the files that belong to it. With `x-files: checkout`, it is applied instead.

A deploy with a conflict is refused before it gets here. A rollback or a restart goes on, and mixes no data.
A conflict leaves the path's `Record` as it was, so every later merge finds it again.
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache, cached_property
from typing import NamedTuple, Protocol

from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import (
    ALL_NAMED,
    FOLDER,
    IGNORED,
    JOURNAL_ENDINGS,
    SQLITE,
    TRACKED,
    UNTRACKED,
    SentFiles,
    database_of,
    entry_digest,
    file_digest,
    is_of_git,
    is_within,
    next_mode,
)

ABSENT = ""  #: the digest of a path at which there is nothing


class Record(NamedTuple):
    """What a volume's list remembers of a path."""

    digest: str = ABSENT  #: of what a deploy last put there
    mode: int = 0
    modified_ns: int = 0
    git: int = UNTRACKED
    is_written: bool = False  #: a container has changed, added or deleted it
    copied_back: str = ABSENT  #: the digest of the container's version, when the user last sent exactly that
    absent_from: str = ""  #: the release that the volume had before the path was added
    folder: str = ""  #: the list's key of its folder, which tells where a file was when its path is nowhere any more


class VolumeContent(Protocol):
    """What a volume has now."""

    def digest(self, path: str) -> str:
        """Return the digest of what is at the path."""

    def files_below(self, folder: str) -> Iterator[str]:
        """Yield the paths of the files and links in a folder, at any depth."""


class Fate(Enum):
    """What becomes of a path."""

    UNCHANGED = auto()  #: the user has not changed it
    COPIED_BACK = auto()  #: the user has sent what a container has made of it
    APPLY = auto()  #: it is written or removed
    OVERWRITE = auto()  #: the same, but what is there is set aside
    CONFLICT = auto()  #: both sides have changed it
    HELD = auto()  #: it belongs to a conflict
    YIELDED = auto()  #: a dump has taken its place
    KEPT = auto()  #: the release lacks it, and that says nothing


@dataclass(frozen=True, slots=True)
class Merge:
    """What a merge has decided."""

    fates: dict[str, Fate]
    records: dict[str, Record]  #: as they are once all is applied
    found: dict[str, str]  #: the paths to write or remove, each with the digest that the decision rests on
    conflicts: list[str]  #: the files to name to the user
    databases: list[str]  #: they stay too, but are no conflict: a local run changes them, and nobody wants that sent
    replaced_writes: list[str]  #: the containers' changes that `x-files: checkout` sets aside


def merge(
    before: Mapping[str, Record],
    sent: SentFiles,
    volume: VolumeContent,
    *,
    release: str = "",
    overwrite: Collection[str] = (),
    is_loaded: bool = False,
    is_repeated: bool = False,
    deleted_in: Collection[str] = (),
    superseded: Collection[str] = (),
) -> Merge:
    """Decide for all paths.

    `release` is the digest of the sent files. `overwrite` has the paths at which the user wants their own files.
    `is_loaded` says that the volume began empty and got a database's dump; `before` then has what the image wrote.
    `is_repeated` says that the volume has this release already.
    `deleted_in` has the folders from which a container has deleted a file that is not in `before`.
    `superseded` has the files whose present version the user has had from a command, and has replaced or deleted.
    That is applied only if containers have written nothing else there.
    """
    if is_loaded:  # only a tracked file is known to be a setting, and not a part of the old database
        tracked = {path for path, entry in sent.entries.items() if entry.git == TRACKED}
        before = {path: record for path, record in before.items() if path in tracked}
    merger = _Merger(before, sent, volume, release, frozenset(overwrite), frozenset(superseded))
    return merger.decide(deleted_in, is_loaded=is_loaded, is_repeated=is_repeated)


class _Merger:
    def __init__(
        self,
        before: Mapping[str, Record],
        sent: SentFiles,
        volume: VolumeContent,
        release: str,
        overwrite: frozenset[str],
        superseded: frozenset[str],
    ) -> None:
        self._before, self._sent, self._volume = before, sent, volume
        self._release, self._overwrite, self._superseded = release, overwrite, superseded
        self._digests = {path: entry_digest(path, entry) for path, entry in sent.entries.items()}
        self._uploaded_paths = {path for path, upload in sent.uploads.items() if upload.stamp}
        self._fates: dict[str, Fate] = {}
        self._with_deletions: set[str] = set()
        self._present = cache(volume.digest)
        self._has_writes = cache(self._find_writes)

    def decide(self, deleted_in: Collection[str], *, is_loaded: bool, is_repeated: bool) -> Merge:
        self._with_deletions.update(outer for folder in deleted_in for outer in (folder, *parents_of(folder)))
        fates = self._fates
        for path in sorted(self._before.keys() | self._digests.keys() | self._superseded):
            fates[path] = self._fate_of(path)
        self._overwrite_where_asked()
        lets_checkout_win = self._sent.follows_checkout and not is_loaded
        replaced_writes = self._let_checkout_win() if lets_checkout_win else []
        conflicts = [path for path in fates if fates[path] is Fate.CONFLICT]
        if not is_repeated:  # release 0.7 has held files back with a database, and a restart must not bring them
            conflicts = [path for path in conflicts if is_loaded or not self._is_live_database(path)]
        loaded = [path for path in self._volume.files_below("") if path not in self._before] if is_loaded else []
        if not lets_checkout_win:
            self._hold_back([*conflicts, *loaded])
        if is_loaded:
            self._yield_to_dump()
        records = {path: record for path in fates if (record := self._next_record(path)) is not None}
        found = {path: self._present(path) for path in fates if fates[path] in (Fate.APPLY, Fate.OVERWRITE)}
        named = list(filter(self._is_named, fates))
        databases = list(filter(self._is_live_database, named))
        return Merge(fates, records, found, sorted(set(named) - set(databases)), databases, replaced_writes)

    def _yield_to_dump(self) -> None:
        """Let the old database's files count as sent, and as changed by a container. No later merge knows of a load."""
        for path, fate in self._fates.items():
            if fate in (Fate.CONFLICT, Fate.HELD) and path in self._digests:
                self._fates[path] = Fate.YIELDED

    # Each path by itself

    def _fate_of(self, path: str) -> Fate:
        is_other = self._digests.get(path, ABSENT) != self._present(path)
        if path in self._superseded and is_other and self._database_of(path) is None:
            if self._user_has_had_all:
                return Fate.OVERWRITE  # no release has that version, so it is set aside for a failed update
            # It may be a part of data that a service has gone on with, and of which the user has deleted their copy.
            return Fate.CONFLICT if path in self._digests else Fate.KEPT
        if self._undoes_commit(path):
            return Fate.CONFLICT
        return self._fate_of_sent(path) if path in self._digests else self._fate_of_missing(path)

    @cached_property
    def _user_has_had_all(self) -> bool:
        return all(map(self._user_has_had, self._volume.files_below("")))

    def _user_has_had(self, path: str) -> bool:
        """Say whether the volume's version of a file has been in a checkout."""
        if path in self._superseded:
            return True
        old = self._old(path)
        known = {old.digest, old.copied_back, self._digests.get(path, ABSENT)} - {ABSENT}
        return bool(known) and self._present(path) in known

    def _undoes_commit(self, path: str) -> bool:
        """Say whether git has had the containers' version, and this checkout has the one before.

        Either its user has reverted that commit, or the checkout is out of date.
        """
        old = self._old(path)
        is_committed = old.git == TRACKED and old.copied_back == self._present(path) != ABSENT
        if not is_committed or self._sent.facts.files or self._database_of(path) is not None:
            return False
        if path not in self._digests:
            return old.digest == ABSENT and not self._is_no_deletion(path)
        return self._digests[path] == old.digest != old.copied_back

    def _fate_of_sent(self, path: str) -> Fate:
        old, new = self._old(path), self._digests[path]
        last_sent = (old.copied_back or old.digest,) if self._sent.follows_checkout else (old.digest, old.copied_back)
        if new in last_sent:
            return Fate.UNCHANGED
        if new == self._present(path):
            return Fate.UNCHANGED if new == FOLDER else Fate.COPIED_BACK
        if self._is_committed_copy(path):
            return Fate.APPLY
        if self._is_clusters(path) or any(map(self._is_in_the_way, parents_of(path))):
            return Fate.CONFLICT
        if self._present(path) == FOLDER and self._has_writes(path):
            return Fate.CONFLICT
        return Fate.APPLY

    def _is_committed_copy(self, path: str) -> bool:
        """Say whether the volume still has what the user copied back into git, so that an edit of it loses nothing."""
        is_as_copied = self._old(path).copied_back == self._present(path) != ABSENT
        is_tracked = self._git_state(path) == TRACKED
        return is_as_copied and is_tracked and self._sent.facts.is_sole and self._database_of(path) is None

    def _fate_of_missing(self, path: str) -> Fate:
        old = self._old(path)
        if self._present(path) == ABSENT:
            return Fate.UNCHANGED
        if self._sent.facts.files and is_within(path, self._uploaded_paths):
            return Fate.KEPT  # the uploads decide there
        if self._release and old.absent_from == self._release and not self._is_clusters(path):
            return Fate.APPLY  # a rollback takes away what came after its release
        database = self._database_of(path)
        is_stale_journal = database in self._digests
        if path in self._sent.deleted and old.digest != ABSENT and not self._is_clusters(path):
            return Fate.APPLY
        if not is_stale_journal and self._is_no_deletion(database or path):
            return Fate.KEPT
        if old.digest == ABSENT and not old.copied_back:  # a container has made it
            return Fate.UNCHANGED
        if old.digest == ABSENT:  # and the user has had a copy of it
            return Fate.CONFLICT if self._sent.follows_checkout else Fate.KEPT
        if self._is_clusters(path):
            return Fate.CONFLICT
        if is_stale_journal or self._has_evidence(database or path):
            return Fate.APPLY
        return Fate.CONFLICT if self._sent.follows_checkout else Fate.KEPT

    def _is_no_deletion(self, path: str) -> bool:
        if self._is_uploaded(path) or self._sent.says_nothing_of(path, self._git_state(path)):
            return True
        if self._sent.follows_checkout:
            return False
        return not self._sent.facts.has_git and self._went_with_written_folder(path)

    def _is_uploaded(self, path: str) -> bool:
        """Say whether the path belongs to a folder that has come by a stream as a whole."""
        return "" in self._uploaded_paths and path not in self._digests and not self._sent.files

    def _went_with_written_folder(self, path: str) -> bool:
        """Say whether git never tracked the file as far as we know, and a written folder around it has gone whole."""
        gone = [folder for folder in parents_of(path) if folder not in self._sent.folders_with_files]
        return self._git_state(path) == UNTRACKED and bool(gone) and self._has_writes(gone[-1])

    def _has_evidence(self, path: str) -> bool:
        if self._git_state(path) == IGNORED:
            return not self._has_writes(self._sent.ignored_folder(path) or "")
        if self._went_with_written_folder(path):  # they may be data that the user forgot to ignore
            return False
        # An archive without a path does not say what git ignores, so a second checkout may never have had the file.
        checkout = self._sent.facts
        return bool(checkout.path) or checkout.is_sole or self._old(path).git == TRACKED

    def _is_in_the_way(self, folder: str) -> bool:
        is_replaced = self._fates.get(folder) in (Fate.APPLY, Fate.OVERWRITE)
        return self._present(folder) not in (ABSENT, FOLDER) and not is_replaced

    # What is the cluster's

    def _is_clusters(self, path: str) -> bool:
        return any(map(self._is_written, self._with_journals(path)))

    def _is_written(self, path: str) -> bool:
        old, present = self._old(path), self._present(path)
        is_ignored_database = present.startswith(SQLITE) and self._git_state(path) == IGNORED
        return old.is_written or present != old.digest or is_ignored_database

    def _is_live_database(self, path: str) -> bool:
        """Say whether the path belongs to an SQLite database that has rows of a container."""
        database = self._database_of(path)
        if database is None or not self._present(database).startswith(SQLITE):
            return False
        # A reader makes the file `-shm` too, and an empty journal.
        with_rows = (member for member in self._with_journals(path) if member != f"{database}-shm")
        return any(
            self._present(member) not in (self._old(member).digest, file_digest(member, b"")) for member in with_rows
        )

    def _find_writes(self, folder: str) -> bool:
        if folder in self._with_deletions or any(map(self._is_written, self._volume.files_below(folder))):
            return True
        if folder not in self._digests:
            return False
        prefix = posixpath.join(folder, "")
        sent_before = (path for path, old in self._before.items() if path.startswith(prefix) and old.digest != FOLDER)
        return any(map(self._is_written, sent_before))

    # Files that belong together

    def _hold_back(self, conflicts: list[str]) -> None:
        held_folders: dict[int, set[str]] = defaultdict(set)  # by the state of the files that they hold
        for path in conflicts:
            if (folder := self._folder_held_by(path)) is not None:
                held_folders[self._git_state(path)].add(folder)
        for path in [path for path in self._fates if self._fates[path] is Fate.APPLY]:
            if is_within(path, held_folders[self._git_state(path)]):
                self._fates[path] = Fate.HELD

    def _folder_held_by(self, conflict: str) -> str | None:
        state, folder = self._git_state(conflict), posixpath.dirname(conflict)
        if state == IGNORED:
            return self._sent.ignored_folder(conflict)
        is_without_git = state == UNTRACKED and folder not in self._sent.tracked_folders
        # An SQLite database needs no other file, and often lies next to the code.
        return folder if is_without_git and self._database_of(conflict) is None else None

    def _with_journals(self, path: str) -> list[str]:
        database = self._database_of(path)
        return [path] if database is None else [database + ending for ending in ("", *JOURNAL_ENDINGS)]

    def _database_of(self, path: str) -> str | None:
        return database_of(path, self._is_database)

    def _is_database(self, path: str) -> bool:
        digests = (self._digests.get(path, ABSENT), self._old(path).digest, self._present(path))
        return any(digest.startswith(SQLITE) for digest in digests)

    def _git_state(self, path: str) -> int:
        if path.endswith(JOURNAL_ENDINGS):
            path = self._database_of(path) or path
        if path in self._sent.entries:
            return self._sent.entries[path].git
        old = self._old(path)
        return self._sent.state_of_missing(path, old.git, is_folder=old.digest == FOLDER)

    # The user's word

    def _let_checkout_win(self) -> list[str]:
        """Apply what both sides have changed, and set aside what git cannot bring back. Return containers' changes."""
        replaced = []
        for path in list(self._fates):  # folders come before their files
            is_removed = self._fates[path] is Fate.APPLY and path not in self._digests and not is_of_git(path)
            if is_removed and self._git_state(path) == IGNORED and self._present(path) != FOLDER:
                self._fates[path] = Fate.OVERWRITE
            if self._fates[path] is not Fate.CONFLICT or self._must_stay(path):
                continue
            for member in self._with_journals(path):
                present, old = self._present(member), self._old(member)
                if present == self._digests.get(member, ABSENT):
                    continue
                self._fates[member] = Fate.APPLY if present in (ABSENT, FOLDER) else Fate.OVERWRITE
                if present not in (ABSENT, FOLDER, old.digest, old.copied_back):
                    replaced.append(member)
        return replaced

    def _must_stay(self, path: str) -> bool:
        """Say whether the checkout's change would cost a live database, or files that only containers have made."""
        if self._is_live_database(path):
            return True
        if path not in self._digests:
            return False
        return self._present(path) == FOLDER or any(map(self._is_in_the_way, parents_of(path)))

    def _overwrite_where_asked(self) -> None:
        for path in list(filter(self._is_asked_for, self._fates)) if self._overwrite else ():
            for member in self._with_journals(path):
                if self._digests.get(member, ABSENT) != self._present(member) or self._old(member).is_written:
                    self._fates[member] = Fate.OVERWRITE

    def _is_asked_for(self, path: str) -> bool:
        database = self._database_of(path) or path
        if self._is_uploaded(path) or (database not in self._digests and is_within(database, self._sent.left_out)):
            return False
        if ALL_NAMED in self._overwrite and self._is_named(path) and not self._is_live_database(path):
            return True
        is_of_container_alone = path not in self._digests and self._fates[path] is Fate.UNCHANGED
        is_open = self._fates[path] is not Fate.APPLY and not is_of_container_alone
        return is_open and is_within(path, self._overwrite)

    def _is_named(self, path: str) -> bool:
        """Say whether this is a conflict with a change of the deploying checkout."""
        if self._fates[path] is not Fate.CONFLICT or is_of_git(path) or self._sent.belongs_to_cluster:
            return False
        if (entry := self._sent.entries.get(path)) is not None:
            return not entry.is_kept and (not entry.is_folder or self._present(path) != ABSENT)
        around = (self._database_of(path) or path, *parents_of(path))
        nearest = next((self._sent.entries[other] for other in around if other in self._digests), None)
        return self._old(path).digest != FOLDER and not (nearest and nearest.is_kept)

    # The list

    def _old(self, path: str) -> Record:
        return self._before.get(path, _NO_RECORD)

    def _next_record(self, path: str) -> Record | None:
        fate, entry, digest = self._fates[path], self._sent.entries.get(path), self._digests.get(path, ABSENT)
        old = self._old(path)._replace(git=self._git_state(path)) if entry else self._old(path)
        if fate is Fate.CONFLICT:
            return old._replace(is_written=True)
        if fate is Fate.COPIED_BACK:
            return old._replace(is_written=True, copied_back=digest)
        if entry is None:
            return None if fate in (Fate.APPLY, Fate.OVERWRITE) else old
        if fate is Fate.YIELDED:
            return Record(digest, entry.mode, entry.modified_ns, old.git, is_written=digest != FOLDER)
        if fate is Fate.HELD:
            return old if path in self._before else None
        if fate is Fate.UNCHANGED and digest not in (FOLDER, old.digest):
            return old
        is_same_kind = old.digest != ABSENT and (old.digest == FOLDER) == entry.is_folder
        is_deliberate = self._sent.checkout is None or self._sent.checkout.is_sole or is_within(path, self._overwrite)
        mode = next_mode(old.mode, entry, is_deliberate=is_deliberate or not is_same_kind)
        if fate is Fate.UNCHANGED:
            return old._replace(digest=digest, mode=mode)
        return Record(digest, mode, entry.modified_ns, old.git, absent_from=old.absent_from)


_NO_RECORD = Record()
