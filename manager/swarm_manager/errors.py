"""The errors of a manager.  The text of each is one sentence for the person who sent the request.

    ManagerError
      BadRequestError          the request is invalid, whatever the state
      NotFoundError            it names an object that does not exist
      AlreadyExistsError       the name is taken
      RefusedError             it is valid, but not in the current state (in use, last manager, ...)
      VersionConflictError     the object has changed since the caller read it
      DeniedError              the caller's role does not allow this
      UnavailableError         no leader or no quorum; a retry with the same request id is safe
        NotLeaderError         this manager does not lead (any more); nothing was written
        OutcomeUnknownError    the write may or may not have been committed
      BusyError                too many calls wait for their turn; nothing was done
      JournalFullError         the managers' disk refuses writes
      TooOldError              a watch is to resume from before the oldest event that is kept
      StartError               this process cannot start; the text says why and what to do

`rpc/status.py` maps them to status codes.
"""

from pathlib import Path

from swarm_api.client.errors import ASK_AGAIN, NOTHING_DONE
from swarm_api.text._quoting import shell_word
from swarm_api.types_pb2 import ERROR_REASON_UNSPECIFIED, ErrorDetail, ErrorReason, Remedy

LEADERSHIP_LOST = "This manager does not lead any more."


class ManagerError(Exception):
    """The base of all errors of the manager; `str()` is the sentence.

    Advice that names a command or a flag goes into `remedy`, so that faces other than the command line can give their
    own. The sentence is then the cause and `remedy.cli`, joined by a semicolon unless the cause ends with a colon.
    Code that has to tell errors of one class apart reads `reason`, never the sentence.
    """

    def __init__(
        self, cause: str = "", remedy: Remedy | None = None, *, reason: ErrorReason.ValueType = ERROR_REASON_UNSPECIFIED
    ) -> None:
        self.reason = reason
        self.detail: ErrorDetail | None = None
        if remedy is None:
            super().__init__(cause)
        else:
            super().__init__(f"{cause}{'' if cause.endswith(':') else ';'} {remedy.cli}")
            self.detail = ErrorDetail(cause=sentence(cause.removesuffix(":")), remedy=remedy)


class BadRequestError(ManagerError):
    """The request is invalid, whatever the state."""


class NotFoundError(ManagerError):
    """The request names an object that does not exist."""


class AlreadyExistsError(ManagerError):
    """The name is taken."""


class RefusedError(ManagerError):
    """The request is valid, but not in the current state."""


class VersionConflictError(ManagerError):
    """The object has changed since the caller read it."""


class DeniedError(ManagerError):
    """The caller's role does not allow this."""


class UnavailableError(ManagerError):
    """There is no leader, or it has no quorum; a retry with the same request id is safe."""


class NotLeaderError(UnavailableError):
    """This manager does not lead (any more), and nothing was written."""

    trailing: tuple[tuple[str, str], ...] = (NOTHING_DONE,)  # so that clients know that the outcome is not in doubt

    @classmethod
    def because_of(cls, reason: ManagerError) -> "NotLeaderError":
        """Say the same as the reason, with its remedy, and send the caller to another manager."""
        error = cls(str(reason))
        error.detail = reason.detail
        return error


class OutcomeUnknownError(UnavailableError):
    """The write may or may not have been committed; a retry with the same request id tells."""


class BusyError(ManagerError):
    """Too many calls wait for their turn. Nothing was done, and the caller should ask again after a pause."""

    trailing: tuple[tuple[str, str], ...] = (NOTHING_DONE, ASK_AGAIN)

    def __init__(self) -> None:
        super().__init__(
            "The manager is busy with too many calls",
            Remedy(
                action="Try again in a moment. If it lasts, find the program that calls without pause.",
                cli="try again in a moment, and if it lasts, find the program that calls without pause",
            ),
        )


class JournalFullError(ManagerError):
    """The journal's disk refuses writes; nothing was written."""

    trailing: tuple[tuple[str, str], ...] = (NOTHING_DONE,)  # so that another manager may try it with the next leader

    @classmethod
    def on_node(cls, node: str, problem: str, *, has_successor: bool) -> "JournalFullError":
        """Name the node with the journal's problem: a caller cannot tell which manager has answered."""
        error = cls(sentence(f"On node {node}, {problem}"))
        if has_successor:
            error.trailing = (NOTHING_DONE, ASK_AGAIN)
        return error


class TooOldError(ManagerError):
    """The events to resume from are no longer kept; read the objects again, then watch from there."""


class StartError(ManagerError):
    """This process cannot start or continue; the text says why and what to do."""

    @classmethod
    def for_damage(cls, damage: str, manager_dir: Path) -> "StartError":
        """Add the commands that replace a manager's data."""
        folder = shell_word(str(manager_dir))
        return cls(
            f"{damage.rstrip('.')}. If the other managers have a quorum, run 'mv {folder} {folder}.damaged' "
            "and 'swarm-cli rejoin --token TOKEN' on this manager's machine, with the token that 'swarm-cli join-token "
            "manager' prints on another. Without one, first bring them back, or recover or restore the cluster."
        )


def capitalized(text: str) -> str:
    """Return the text with a capital letter first, unless it begins with a URL or a name such as shop_data."""
    first_word = text.partition(" ")[0]
    return text if "://" in first_word or "_" in first_word else text[:1].upper() + text[1:]


def sentence(text: str) -> str:
    """The text with a capital letter first and a full stop last, unless it ends with a question."""
    return capitalized(text).rstrip(".") + ("" if text.endswith("?") else ".")
