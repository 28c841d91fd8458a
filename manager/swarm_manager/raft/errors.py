"""What can go wrong in Raft, as one tree.

RaftError
  NotCommitted                  definite: nothing was written, and a retry never writes twice
    NotLeader                   ask `leader_id` (empty while there is none)
    JournalUnavailable          the disk refuses writes; the manager retries until there is room
    Overloaded                  too much is waiting already, or it waited too long
    ProposalTooLarge
  OutcomeUnknown                it may or may not commit: retry with the same request id, or read again
  MembershipRefused             the members cannot be changed now; the text says why
  LeadershipTransferFailed      this manager continues to lead
  CorruptData                   a file in the data folder is damaged: the manager refuses to start on it
    UnknownFormat               ... or intact, but written by another version
  KeysUnusable                  the keys that encrypt the data folder are missing, damaged, or the wrong ones
    WrongUnlockKey              ... because they are wrapped by another unlock key
  WireError                     a peer sent bytes that are not a valid message
  InvalidConfig                 a setting makes no sense
CommittedEntryLost              not an Exception: the process must end
"""


class RaftError(Exception):
    """Anything this package reports."""


class NotCommitted(RaftError):  # noqa: N818 - an outcome, named as callers think of it
    """Definite: the proposal was not appended to the log and never will be."""


class NotLeader(NotCommitted):
    """This manager does not lead; `leader_id` is the one that does, or empty."""

    def __init__(self, text: str, leader_id: str = "") -> None:
        super().__init__(text)
        self.leader_id = leader_id


class JournalUnavailable(NotCommitted):
    """The journal cannot be written (disk full, I/O error); the manager retries by itself."""


class Overloaded(NotCommitted):
    """Too many proposals wait for the log."""


class ProposalTooLarge(NotCommitted):
    """One proposal exceeds what one log entry may hold."""


class OutcomeUnknown(RaftError):  # noqa: N818 - as above
    """Ambiguous: leadership was lost, or time ran out, after the proposal entered the log."""


class MembershipRefused(RaftError):  # noqa: N818 - as above
    """The membership cannot be changed like that, or not now."""


class LeadershipTransferFailed(RaftError):  # noqa: N818 - as above
    """No other member took over; nothing has changed."""


#: What to do about CorruptData.
REMEDY = "this manager must join again without its data"
TWO_HISTORIES = (
    "Some managers have gone back to older data. To keep this manager's writes, stop the managers that lack them, "
    "and recover the cluster here if no quorum is left. To give them up, demote this manager and promote it again"
)


class CorruptData(RaftError):  # noqa: N818 - as above
    """A file is damaged or missing; starting on it could lose acknowledged writes."""


class UnknownFormat(CorruptData):
    """A file's checksum is right, and its format is not this version's."""

    def __init__(self, file: str, found: bytes, known: bytes) -> None:
        super().__init__(
            f"{file} has the format {found.decode(errors='replace')}, but this version of raftswarm knows "
            f"{known.decode()}: run the version that wrote it"
        )


class KeysUnusable(RaftError):  # noqa: N818 - as above
    """The existing keys do not open the data folder; the data may be intact."""


class WrongUnlockKey(KeysUnusable):
    """The unlock key does not open this manager's key file."""


class WireError(RaftError):
    """Bytes from the network that are not a well-formed message."""


class InvalidConfig(RaftError):  # noqa: N818 - as above
    """A setting is out of range or contradicts another."""


class CommittedEntryLost(BaseException):
    """A leader would replace committed entries: some member's disk lost data.  The process must end."""
