"""The log and the vote, on disk before anything is promised.

Theory of operation
    PySyncObj works on the log as a list in memory; this class is that list.  What it appends is collected, and `sync`
    writes and fdatasyncs all of it at once (group commit).  A caller that is about to make a promise - an
    acknowledgement, a vote, the leader counting itself - calls `sync` first, or does not make it.

    Files: `journal-<n>` (see segment.py), `vote` and `founding` (see vote_file.py).  A new segment starts with every
    snapshot, so that compaction removes whole files and never rewrites one; the log keeps a little more than it must,
    which saves slow followers a snapshot.  Segments are created and removed in the background (segment_files.py).

    A membership entry takes effect when it is appended, and loses it when it is truncated.  This class sees both, so
    it knows the effective membership (`membership`).

    Once the journal is open, disk failures never raise out of it: PySyncObj would be left in the middle of a step.
    They make the journal *unhealthy* (`problem` says why): nothing more is promised, the caller steps down, and
    `recover` is tried until the disk accepts the pending entries again.
"""

import contextlib
from collections.abc import Callable

from swarm_api.epochs import epoch_of

from swarm_manager.raft.codec import Entry, read_membership
from swarm_manager.raft.config import Membership
from swarm_manager.raft.errors import REMEDY, CorruptData, WireError
from swarm_manager.raft.storage import segment
from swarm_manager.raft.storage.disk import AppendFile, Disk, reason_of
from swarm_manager.raft.storage.segment_files import Background, SegmentFiles, at_once, file_name
from swarm_manager.raft.storage.vote_file import (
    INITIAL_MEMBERSHIP_FILE,
    VOTE_FILE,
    read_initial_membership,
    read_vote,
    write_initial_membership,
    write_vote,
)

SEGMENT_LIMIT_BYTES = 128 << 20


class Journal:
    """The log entries in memory, and their durable image.  Used by one thread."""

    def __init__(self, disk: Disk, initial: Membership, background: Background = at_once) -> None:
        """Read what the disk holds; `initial` is used only if it is empty.  May raise CorruptData."""
        self._disk = disk
        self._files = SegmentFiles(disk, background)
        self.entries: list[Entry] = []
        self.term = 0
        self.vote: str | None = None
        self.failure: Exception | None = None
        self.torn_bytes = 0
        self.bytes_added = 0
        self._known_commit = 0
        self._pending: list[Entry] = []
        self._vote_pending = False
        self._starts_fresh = False
        self._file: AppendFile | None = None
        self._durable_end = 0
        self._segments: list[tuple[int, int]] = []  # (sequence, highest index that ever was in it)
        self._memberships: list[Membership] = []
        self.initial_membership = initial
        self._load(initial)

    # ------------------------------------------------------------------------------------- the log

    def __len__(self) -> int:
        return len(self.entries)

    def __getitem__(self, place: int) -> Entry:
        return self.entries[place]

    @property
    def first_index(self) -> int:
        """Index of the first entry still in the log."""
        return self.entries[0][1]

    @property
    def last_index(self) -> int:
        """Index of the last entry."""
        return self.entries[-1][1]

    @property
    def epoch(self) -> int | None:
        """The epoch that the log is of; None while a new member's log is empty."""
        _, index, term = self.entries[-1]
        return None if index <= 1 else epoch_of(term)

    def entry(self, index: int) -> Entry | None:
        """The entry at this log index, or None when the log does not hold it."""
        place = index - self.entries[0][1]
        return self.entries[place] if 0 <= place < len(self.entries) else None

    def holds(self, entry: Entry) -> bool:
        """Whether the log has this very entry, with the same term and command."""
        command, index, term = entry
        held = self.entry(index)
        return held is not None and held[2] == term and held[0] == command

    def entries_after(self, index: int, limit: int) -> list[Entry]:
        """Up to `limit` entries that follow this log index."""
        place = index + 1 - self.first_index
        return self.entries[place : place + limit]

    def add(self, command: bytes, index: int, term: int) -> None:
        """Append in memory; durable only after the next successful `sync`."""
        entry = (command, index, term)
        self.entries.append(entry)
        self._pending.append(entry)
        self.bytes_added += len(command)
        membership = read_membership(command, index)
        if membership is not None:
            self._memberships.append(membership)

    def cut_from(self, place: int) -> None:
        """Remove entries[place:].  Needs no I/O: the records that replace them say so."""
        if place >= len(self.entries):
            return
        index = self.entries[place][1]
        del self.entries[place:]
        self._memberships = [m for m in self._memberships if m.index < index] or self._memberships[:1]

    def reset(self) -> None:
        """Void the whole log: a snapshot replaces it.  The next `add`s and `sync` begin a fresh segment."""
        self.entries.clear()
        self._pending.clear()
        del self._memberships[1:]
        self._starts_fresh = True

    def rebase(self, membership: Membership) -> None:
        """Set the membership at the beginning of the log, which a snapshot knows."""
        self._memberships = [membership, *(m for m in self._memberships if m.index > membership.index)]

    def align(self, previous: Entry, last: Entry) -> None:
        """Make the log begin with `previous`, `last`: the two entries a snapshot ends with.

        What the log has after them stays if it continues them; otherwise the snapshot is right and the log is void.
        CorruptData when the log begins after the snapshot ends.
        """
        mine = self.entry(last[1]) if self.entries else None
        if mine is not None and mine[2] == last[2]:
            self.entries = [previous, *self.entries[last[1] - self.first_index :]]
        elif self.entries and self.first_index > last[1]:
            raise CorruptData(
                f"the snapshot in {self._disk.describe()} ends at entry {last[1]} but the journal begins at "
                f"{self.first_index}: files are missing; {REMEDY}"
            )
        else:
            self.reset()
            self.add(*previous)
            self.add(*last)

    # ----------------------------------------------------------------------------------- membership

    @property
    def membership(self) -> Membership:
        """The members as of the end of the log, committed or not."""
        return self._memberships[-1]

    def membership_at(self, index: int) -> Membership:
        """The members as of the entry at `index`."""
        return next((m for m in reversed(self._memberships) if m.index <= index), self._memberships[0])

    def memberships_since(self, index: int) -> list[Membership]:
        """The membership as of `index` and all later ones: any of them may turn out to be the committed one."""
        base = self.membership_at(index)
        return [base, *(m for m in self._memberships if m.index > base.index)]

    # ----------------------------------------------------------------------------------- durability

    @property
    def healthy(self) -> bool:
        """Whether the last attempt to write succeeded."""
        return self.failure is None

    @property
    def problem(self) -> str:
        """One sentence about why nothing can be written and what to do; empty while the journal is healthy."""
        if self.failure is None:
            return ""
        return (
            f"the manager cannot write its journal in {self._disk.describe()} ({reason_of(self.failure)}): make room "
            "or repair the disk; it then continues by itself"
        )

    def fail(self, error: Exception) -> None:
        """Promise nothing until `recover` succeeds: another file on the same disk could not be written."""
        self.failure = error

    @property
    def durable_index(self) -> int:
        """The last index up to which everything is known to be on disk."""
        return min((entry[1] for entry in self._pending), default=self.last_index + 1) - 1

    @property
    def known_commit(self) -> int:
        """The highest commit index found on disk or noted, within the log."""
        return max(1, min(self._known_commit, self.last_index if self.entries else 1))

    def note_commit(self, index: int) -> None:
        """Remember the commit index; the next record carries it, which speeds up the next start."""
        self._known_commit = max(self._known_commit, index)

    def sync(self) -> bool:
        """Make everything appended so far durable; False when the disk refuses (see `problem`)."""
        if self.failure is not None:
            return False
        return not self._pending or self._attempt(self._write_pending)

    def set_vote(self, term: int, vote: str | None) -> bool:
        """Make term and vote durable; False when the disk refuses, and then the vote must not be sent."""
        self.term, self.vote = term, vote
        self._vote_pending = True
        return self.failure is None and self._attempt(self._write_vote)

    def recover(self) -> bool:
        """After a failure: write what memory has and the disk does not.  True when that succeeds."""
        self.failure = None
        return self._attempt(self._write_everything)

    def rotate(self) -> bool:
        """Begin a new segment, so that the old ones can be removed once a snapshot covers them.

        False when the disk refuses, and while the file is being created: call it again in a later tick.
        """
        if not self.sync() or self._starts_fresh:
            return False
        return self._segments[-1][1] == 0 or (self._attempt(self._switch_segment) and self._segments[-1][1] == 0)

    def drop_before(self, place: int) -> None:
        """Remove the segments that hold nothing at or after entries[place], and their entries from memory."""
        keep_from = self.entries[place][1]
        void: list[int] = []
        while len(self._segments) > 1 and self._segments[0][1] < keep_from:
            sequence, highest = self._segments.pop(0)
            void.append(sequence)
            del self.entries[: max(0, highest + 1 - self.first_index)]
        self._files.remove(void)
        base = self.membership_at(self.first_index)
        self._memberships = [base, *(m for m in self._memberships if m.index > base.index)]

    def close(self) -> None:
        """Write what is pending and close the files."""
        self.sync()
        if self._file is not None:
            self._file.close()
            self._file = None

    def _attempt(self, write: Callable[[], None]) -> bool:
        try:
            write()
        except OSError as error:
            self.failure = error
            return False
        return True

    def _write_everything(self) -> None:
        if self._vote_pending:
            self._write_vote()
        if self._file is not None:
            self._file.truncate(self._durable_end)
        self._write_pending()

    def _write_vote(self) -> None:
        write_vote(self._disk, self.term, self.vote)
        self._vote_pending = False

    def _write_pending(self) -> None:
        if not self._pending and not self._starts_fresh:
            return
        if self._file is None or self._starts_fresh:
            self._replace_segments()
            return
        data = segment.encode_records(self._pending, self._known_commit, self._durable_end)
        self._append_durably(self._file, data)
        self._durable_end += len(data)
        self._note_written()
        if self._durable_end > SEGMENT_LIMIT_BYTES:
            self._switch_segment()

    def _append_durably(self, file: AppendFile, data: bytes) -> None:
        """Append and sync; truncate what could not be synced.

        The kernel reports such a failure once and then considers the data written: the next process would read them,
        sync without an error, and promise what a power cut removes.
        """
        try:
            file.append(data)
            file.sync()
        except OSError:
            with contextlib.suppress(OSError):
                file.truncate(self._durable_end)
            raise

    def _switch_segment(self) -> None:
        """Continue in the next segment if it exists, otherwise request it; nothing is pending."""
        sequence = self._segments[-1][0] + 1
        self._files.prepare(sequence)
        file = self._files.take()
        if file is None:
            return
        if self._file is not None:
            self._file.close()
        self._file, self._durable_end = file, segment.HEADER_BYTES
        self._segments.append((sequence, 0))

    def _replace_segments(self) -> None:
        """Write a segment that voids all others, with the whole log in it; durable when this returns."""
        sequence = self._files.discard_prepared(self._segments[-1][0] if self._segments else 0)
        head = segment.encode_header(sequence, starts_fresh=True)
        head += segment.encode_records(self.entries, self._known_commit, 0)
        file = self._disk.create(file_name(sequence), head)
        if self._file is not None:
            self._file.close()
        self._file, self._durable_end = file, len(head)
        void, self._segments = self._segments, [(sequence, 0)]
        self._starts_fresh = False
        self._note_written()
        self._files.remove(old for old, _ in void)

    def _note_written(self) -> None:
        sequence, highest = self._segments[-1]
        highest = max([highest, *(entry[1] for entry in self._pending)])
        self._segments[-1] = (sequence, highest)
        self._pending.clear()

    # -------------------------------------------------------------------------------------- loading

    def _load(self, initial: Membership) -> None:
        names, where = self._disk.names(), self._disk.describe()
        segments = self._files.read()
        has_vote = VOTE_FILE in names
        if has_vote:
            self.term, self.vote = read_vote(self._disk)
        if has_vote and self.term > 0 and not segments:
            raise CorruptData(f"the journal in {where} is missing, but a vote exists; {REMEDY}")
        if segments and not has_vote and INITIAL_MEMBERSHIP_FILE not in names:  # else its first start was interrupted
            raise CorruptData(f"the vote file in {where} is missing; {REMEDY}")
        if not segments and INITIAL_MEMBERSHIP_FILE not in names:
            write_initial_membership(self._disk, initial)
        self.initial_membership = read_initial_membership(self._disk)
        self._memberships = [self.initial_membership]
        self._starts_fresh = not segments
        if segments:
            self._replay(segments)
        if self.entries and self.term < self.entries[-1][2]:
            raise CorruptData(f"the vote file in {where} is older than the journal; {REMEDY}")

    def _replay(self, segments: list[segment.Segment]) -> None:
        for part in segments:
            self._known_commit = max(self._known_commit, part.commit)
            self._segments.append((part.sequence, max((entry[1] for entry in part.entries), default=0)))
            for entry in part.entries:
                if self.entries and entry[1] > self.last_index + 1:
                    raise CorruptData(f"the journal in {self._disk.describe()} has a gap at {entry[1]}; {REMEDY}")
                if self.entries and entry[1] <= self.last_index:  # it replaces the log from here
                    del self.entries[max(0, entry[1] - self.first_index) :]
                self.entries.append(entry)
        for command, index, _ in self.entries:
            try:
                membership = read_membership(command, index)
            except WireError as error:
                raise CorruptData(
                    f"entry {index} of the journal is not a valid membership: {error}; {REMEDY}"
                ) from error
            if membership is not None:
                self._memberships.append(membership)
        last = segments[-1]
        self.torn_bytes, self._durable_end = last.torn_bytes, last.size_bytes
        self._file = self._disk.open_append(file_name(last.sequence), last.size_bytes)
