"""Makes the next release of a folder from the deployed one and a checkout."""

import os
import posixpath
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from functools import cached_property

from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import (
    ALL_NAMED,
    GIT_FOLDER,
    IGNORED,
    JOURNAL_ENDINGS,
    TRACKED,
    UNTRACKED,
    Entry,
    SentFiles,
    database_of,
    is_database,
    is_of_git,
    is_within,
    next_mode,
    stamp_of,
)
from swarm_api.spec.archives import MAX_ARCHIVE_ENTRIES
from swarm_api.spec.project_folders import is_cache
from swarm_api.types_pb2 import Checkout, GitState

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS

_MAX_AHEAD_S = 1000  # of a deployed time, if each build gives its files the same one
_MAX_EARLIER_DELETIONS = 1000  # that a release repeats, for a node that has missed the releases before


@dataclass(frozen=True, slots=True)
class Terms:
    """What is known of the folder, and what the user has asked for."""

    is_writable: bool = True
    is_written: bool = False  #: a node has its volume, and decides about conflicts
    was_down: bool = False
    overwrite: Collection[str] = ()
    large_paths: Collection[str] = ()  #: where the checkout has data that only an upload can bring
    is_finalized: bool = False  #: all nodes apply the deletions and owners that a release lists


@dataclass(frozen=True, slots=True)
class NextFiles:
    """A release, and the paths of the files in which it differs from the one before."""

    files: SentFiles
    is_new: bool = True  #: otherwise the deployed release will do, and nothing restarts
    changed: list[str] = field(default_factory=list)
    replaced_ignored: list[str] = field(default_factory=list)  #: those of them that had other content, and are ignored
    removed: list[str] = field(default_factory=list)
    removed_untracked: list[str] = field(default_factory=list)  #: those of them that git cannot bring back
    kept: list[str] = field(default_factory=list)  #: the checkout lacks them
    conflicts: list[str] = field(default_factory=list)  #: they stay as they are deployed


def next_files(deployed: SentFiles | None, sent: SentFiles, terms: Terms) -> NextFiles:
    """Decide for all paths. Neither argument is changed."""
    if deployed is None or deployed.entries[""].is_folder != sent.entries[""].is_folder:
        return NextFiles(sent)
    if sent.belongs_to_cluster:
        return _unchanged_files(deployed, sent, terms)
    return _Successor(deployed, _with_known_facts(deployed, sent), terms).decide()


def _unchanged_files(deployed: SentFiles, sent: SentFiles, terms: Terms) -> NextFiles:
    """Return the deployed release for `x-files: cluster`, with the checkout's files only at the paths to overwrite.

    It keeps the facts of its own checkout. So a node decides as it did before.
    """
    asked = set(terms.overwrite) - {ALL_NAMED}
    entries = {path: entry for path, entry in deployed.entries.items() if not (path and is_within(path, asked))}
    for path in (path for path in sent.entries if is_within(path, asked)):
        lacking = (folder for folder in parents_of(path) if not entries.get(folder, Entry()).is_folder)
        entries |= {taken: sent.entries[taken] for taken in (path, *lacking)}
    facts = copy_of(deployed.facts if terms.is_writable else sent.facts)
    facts.files = Checkout.FILES_CLUSTER
    facts.predecessor = sent.facts.predecessor
    if sent.uploads:
        earlier = [upload for path, upload in deployed.uploads.items() if not is_within(path, sent.uploads)]
        facts.ClearField("uploads")
        facts.uploads.extend([*sent.facts.uploads, *earlier])
        facts.left_out.extend(item for item in sent.facts.left_out if item not in facts.left_out)
    release = SentFiles(entries, facts)
    kept = [path for path in release.files if path not in sent.entries]
    return NextFiles(release, is_new=bool(asked) or not deployed.belongs_to_cluster, kept=kept)


def _with_known_facts(deployed: SentFiles, sent: SentFiles) -> SentFiles:
    """Return a copy, in which files keep what this checkout or its client cannot say of them."""
    entries = {path: copy_of(entry) for path, entry in sent.entries.items()}
    for path in entries.keys() & deployed.entries.keys():
        if not sent.facts.has_git:
            entries[path].git = deployed.entries[path].git
        if not (sent.facts.path or entries[path].is_folder):
            entries[path].link_target = deployed.entries[path].link_target
    return SentFiles(entries, sent.checkout)


def _content(entry: Entry | None) -> tuple[bool, bytes, bytes] | None:
    if entry is None:
        return None
    return entry.is_folder, entry.link_target, b"" if entry.link_target else entry.data


def _owner(entry: Entry) -> tuple[int, int]:
    return entry.uid, entry.gid


def _is_same_checkout(deployed: SentFiles, sent: SentFiles) -> bool:
    """Say whether the only checkout is still the one that has deployed. A new clone in its path has other times."""
    times = (
        (entry.modified_ns, deployed.entries.get(path, Entry()).modified_ns) for path, entry in sent.entries.items()
    )
    return sent.facts.is_sole and not sent.facts.is_edit and any(new == old != 0 for new, old in times)


class _Successor:
    def __init__(self, deployed: SentFiles, sent: SentFiles, terms: Terms) -> None:
        self._deployed, self._sent, self._terms = deployed, sent, terms
        self._old = deployed.entries
        self._entries = dict(sent.entries)
        self._new_uploads = sent.uploads
        self._is_same_checkout = terms.is_finalized and terms.is_writable and _is_same_checkout(deployed, sent)

    def decide(self) -> NextFiles:
        old, entries = self._old, self._entries
        kept = [path for path in old if path not in entries and self._is_kept(path)]
        for path in kept:
            self._take_old(path)
        held = self._held_by_databases()
        for path in held:
            entries.pop(path, None)
        for path in filter(old.__contains__, held):
            self._take_old(path)
        with_chosen_owners = self._with_chosen_owners()
        sent_owners = {path: _owner(entry) for path, entry in entries.items()}
        for path in sorted(entries):
            self._settle(path, keeps_owner=path in with_chosen_owners)
        differing = list(filter(self._differs, sorted(old.keys() | entries.keys())))
        removed = self._files_among(path for path in differing if path not in entries)
        gone_uploads = self._gone_uploads()
        facts = self._with_earlier_uploads(gone_uploads)
        supersedes = self._note_superseded(facts)
        if self._terms.is_finalized and self._terms.is_writable:
            self._note_deletions(facts)
            self._note_owners(facts, sent_owners)
        return NextFiles(
            SentFiles(entries, facts),
            is_new=bool(differing or self._new_uploads or gone_uploads or supersedes or self._has_other_key()),
            changed=self._files_among(path for path in differing if path in entries),
            replaced_ignored=self._files_among(filter(self._replaces_ignored, differing)),
            removed=removed,
            removed_untracked=[path for path in removed if self._is_only_here(path)],
            kept=self._files_among(filter(entries.__contains__, kept)),
            conflicts=self._files_among(held),
        )

    def _note_superseded(self, facts: Checkout) -> bool:
        """Tell the node which of a command's files the user has replaced. Say whether it has yet to hear of any."""
        facts.ClearField("superseded")
        if not (self._terms.is_finalized and self._terms.is_written):
            return False
        earlier = {version.path: version for version in self._deployed.facts.superseded}
        sent = {version.path: version for version in self._sent.facts.superseded[:MAX_ARCHIVE_ENTRIES]}
        others = [version for path, version in earlier.items() if path not in sent]
        facts.superseded.extend([*sent.values(), *others][:MAX_ARCHIVE_ENTRIES])
        return any(earlier.get(path) != version for path, version in sent.items())

    def _has_other_key(self) -> bool:
        """Say whether `x-files` has changed. Read-only copies need to know only whether they may change."""
        if self._terms.is_writable:
            return self._deployed.facts.files != self._sent.facts.files
        return self._deployed.belongs_to_cluster

    def _gone_uploads(self) -> dict[str, Checkout.Upload]:
        """Return an empty upload for each one whose files the checkout has deleted, or can now send."""
        sent = self._sent
        if not sent.follows_checkout or sent.facts.is_edit:
            return {}
        unsent = {os.fsdecode(item.path) for item in sent.facts.left_out if not item.is_data}
        return {
            path: Checkout.Upload(path=upload.path, id=stamp_of([(upload.id, upload.stamp, path)]), is_partial=True)
            for path, upload in self._deployed.uploads.items()
            if upload.stamp and path not in self._terms.large_paths and not is_within(path, {*unsent, *sent.uploads})
        }

    def _with_earlier_uploads(self, gone: dict[str, Checkout.Upload]) -> Checkout:
        checkout = copy_of(self._sent.facts)
        earlier = self._deployed.uploads | gone
        checkout.uploads.extend(earlier[path] for path in earlier if not is_within(path, self._new_uploads))
        return checkout

    # Files that the checkout lacks

    def _is_kept(self, path: str) -> bool:
        sent, terms = self._sent, self._terms
        path = database_of(path, lambda other: is_database(self._old.get(other))) or path
        if path in sent.entries or self._is_of_repository(path) or is_within(path, self._new_uploads):
            return False
        state = self._state(path)
        if sent.is_out_of_sight(path, state):
            return True
        if is_within(path, terms.overwrite) or (sent.facts.is_sole and not terms.is_writable) or self._is_deleted(path):
            return False
        has_gone_whole = not (sent.files or sent.follows_checkout) and (terms.is_written or terms.was_down)
        return sent.says_nothing_of(path, state) or (state == UNTRACKED and has_gone_whole)

    def _is_deleted(self, path: str) -> bool:
        """Say whether an ignored path is missing because the user has deleted it in the only checkout."""
        old = self._old
        if not self._is_same_checkout or self._state(path) != IGNORED or old[path].is_kept or is_of_git(path):
            return False
        if database_of(path, lambda other: is_database(old.get(other))) or self._sent.is_out_of_sight(path, IGNORED):
            return False
        # People delete their own copy of a folder whose data they have moved to the cluster.
        if (folder := self._deployed.ignored_folder(path)) is not None:
            return folder in self._folders_with_ignored_files
        return posixpath.dirname(path) in self._sent.folders_with_files

    @cached_property
    def _folders_with_ignored_files(self) -> set[str]:
        ignored = filter(self._sent.is_ignored, self._sent.files)
        return {folder for path in ignored for folder in parents_of(path)}

    def _note_deletions(self, facts: Checkout) -> None:
        """Tell the node which of the missing ignored paths it may remove."""
        deleted = filter(self._is_deleted, sorted(self._old.keys() - self._entries.keys()))
        earlier = [path for path in self._deployed.facts.deleted if os.fsdecode(path) not in self._entries]
        facts.deleted[:] = [*map(os.fsencode, deleted), *earlier[:_MAX_EARLIER_DELETIONS]]

    def _take_old(self, path: str) -> None:
        """Keep a deployed entry with the folders around it, unless the checkout has a file in their place."""
        parents = list(parents_of(path))
        if any(parent in self._entries and not self._entries[parent].is_folder for parent in parents):
            return
        for missing in (other for other in (path, *parents) if other not in self._entries and other in self._old):
            entry = self._entries[missing] = copy_of(self._old[missing])
            entry.git = self._state(missing)
            entry.is_kept = True

    def _state(self, path: str) -> GitState.ValueType:
        if path in self._sent.entries:
            return self._sent.entries[path].git
        old = self._old[path]
        # After `git rm --cached` and a new pattern, other checkouts lack a file that its user has not deleted.
        may_have_left_git = old.git == TRACKED and not self._sent.facts.is_sole
        if may_have_left_git and self._sent.state_of_missing(path, UNTRACKED) == IGNORED:
            return TRACKED if self._deployed.state_of_missing(path, UNTRACKED) == IGNORED else IGNORED
        is_ignored = self._sent.state_of_missing(path, old.git, is_folder=old.is_folder) == IGNORED
        return IGNORED if is_ignored else old.git

    def _is_of_repository(self, path: str) -> bool:
        """Say whether the path is in the checkout's own `.git`. One in an ignored folder is a part of its data."""
        return path.partition("/")[0] == GIT_FOLDER and self._state("") != IGNORED

    # An ignored database counts as written before any node has said so

    def _held_by_databases(self) -> list[str]:
        terms, old, entries = self._terms, self._old, self._entries
        if terms.is_written or not terms.is_writable or ALL_NAMED in terms.overwrite or self._sent.follows_checkout:
            return []
        databases = (path for path in old if is_database(old[path]) and self._state(path) == IGNORED)
        unasked = (path for path in databases if not is_within(path, terms.overwrite))
        members = (path + ending for path in unasked for ending in ("", *JOURNAL_ENDINGS))
        return sorted(path for path in members if _content(old.get(path)) != _content(entries.get(path)))

    # Owners, modes and times

    def _with_chosen_owners(self) -> set[str]:
        """Return the new paths that keep the user and group with which they were sent.

        All do, except those that belong to the user of another clone: its files have other owners in the cluster.
        """
        sent, old = self._sent.entries, self._old
        new_paths = sent.keys() - old.keys()
        if self._sent.facts.is_sole:
            return new_paths
        of_clone = {_owner(sent[path]) for path in sent.keys() & old.keys() if _owner(sent[path]) != _owner(old[path])}
        return {path for path in new_paths if _owner(sent[path]) not in of_clone}

    def _settle(self, path: str, *, keeps_owner: bool) -> None:
        entry, old = self._entries[path], self._old.get(path)
        if not (keeps_owner or self._takes_sent_owners()):
            model = old or self._entries.get(posixpath.dirname(path), entry)
            entry.uid, entry.gid = model.uid, model.gid
        if old is None or old.is_folder != entry.is_folder:
            return
        is_deliberate = (
            self._sent.facts.is_sole or not self._terms.is_writable or is_within(path, self._terms.overwrite)
        )
        entry.mode = next_mode(old.mode, entry, is_deliberate=is_deliberate)
        if _content(old) == _content(entry):
            entry.modified_ns = old.modified_ns or entry.modified_ns
        elif entry.modified_ns and 0 <= old.modified_ns // SECOND_NS - entry.modified_ns // SECOND_NS <= _MAX_AHEAD_S:
            entry.modified_ns = old.modified_ns + SECOND_NS  # caches tell versions apart by their seconds

    def _takes_sent_owners(self) -> bool:
        terms = self._terms
        if self._is_same_checkout and not self._deployed.facts.has_other_owners:
            return True
        if terms.is_written:
            return False
        # A new clone in the same path counts as the only checkout too, and its owners are nobody's choice.
        is_deliberate = terms.was_down or not terms.is_writable or self._sent.follows_checkout
        return "" in terms.overwrite or (self._sent.facts.is_sole and is_deliberate)

    def _note_owners(self, facts: Checkout, sent_owners: dict[str, tuple[int, int]]) -> None:
        """Tell the node whose owners have changed, and the next deploy whether a difference will be news."""
        facts.ClearField("earlier_owners")
        facts.ClearField("has_other_owners")
        for path, entry in sorted(self._entries.items()):
            if _owner(entry) != sent_owners[path]:
                facts.has_other_owners = True
            if (old := self._old.get(path)) is not None and _owner(old) != _owner(entry):
                facts.earlier_owners.add(path=os.fsencode(path), uid=old.uid, gid=old.gid)

    # What counts as a change

    def _differs(self, path: str) -> bool:
        old, new = self._old.get(path), self._entries.get(path)
        is_of_0_5 = not self._deployed.facts.path  # its client has sent links as files, and has left out caches
        if self._is_of_repository(path):
            return False
        if old is None or new is None:
            return not (is_of_0_5 and new is not None and new.git != TRACKED and any(map(is_cache, path.split("/"))))
        if (old.uid, old.gid, old.mode) != (new.uid, new.gid, new.mode):
            return True
        if is_of_0_5 and new.link_target:
            return old.data != new.data
        return _content(old) != _content(new) or {old.git, new.git} == {TRACKED, IGNORED}

    def _replaces_ignored(self, path: str) -> bool:
        if path not in self._old or path not in self._sent.entries:
            return False
        return self._sent.is_ignored(path) and _content(self._old[path]) != _content(self._entries.get(path))

    def _is_only_here(self, path: str) -> bool:
        state = self._state(path)
        return state == IGNORED or (state == UNTRACKED and self._terms.is_writable and not self._sent.facts.is_sole)

    def _files_among(self, paths: Iterable[str]) -> list[str]:
        return [
            path
            for path in paths
            if not (self._sent.entries.get(path) or self._old[path]).is_folder and not is_of_git(path)
        ]
