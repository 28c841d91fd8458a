"""Errors of the client.

ClientError                  any of the errors below; the text is one sentence: what failed, why, and what to do
  AccessError                no manager's address, or no certificate, is known; nothing was sent
  NoManagerError             no manager was reached in time, or the managers have no quorum
    NotAManagerError         something answers at the address, but it is not a manager of this cluster
    OutcomeUnknownError      the request may have been applied; a retry is safe
  StreamBrokenError          the way to a container was lost while it was used
  CertificateRefusedError    the manager rejects our certificate
  RequestError               a manager refused the request
    InvalidRequestError        the request is invalid
    NotFoundError              there is no such object
    AlreadyExistsError         the name is taken
    PreconditionError          the object's state does not allow it (in use, paused, ...)
    ConflictError              the object changed since it was read: read it again
    DeniedError                the certificate's role does not permit it
    FullError                  the managers' disk is full
    OutdatedError              the version to resume a watch from is too old: list the objects again
  ImageError                 an image could not be built, or copied from this machine
    BuildInputError          a file, a key or a base image that the build needs is missing or invalid
  NotConvergedError          the change was accepted, but is not complete in time; the text says what is missing
  UpdateStoppedError         the update failed, and was paused or rolled back
  TasksFailedError           tasks of a service or a job failed, and are not started again
"""

from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    from swarm_api.types_pb2 import ErrorDetail, Remedy

#: Trailing metadata of an UNAVAILABLE response: the manager neither applied nor forwarded the request.
NOTHING_DONE = ("swarm-outcome", "nothing-done")

#: Trailing metadata of a refusal that will pass: the manager is busy, or its disk is full and another can take over.
ASK_AGAIN = ("swarm-retry", "later")

#: Key of trailing metadata with the leader's API address, set by managers that do not lead.
LEADER_ADDRESS = "leader-address"


class ClientError(Exception):
    """A request failed; the text is one sentence that names the cause and the remedy.

    The text is written for the command line. Other programs show `cause`, and the action of `remedy` if there is one.
    """

    detail: "ErrorDetail | None" = None  #: as the manager sent it
    log_task_ids: tuple[str, ...] = ()  #: after a wait for services: the tasks whose logs may tell why it failed

    @property
    def cause(self) -> str:
        """What is wrong; the whole text if the error has no separate remedy."""
        return str(self) if self.detail is None else self.detail.cause

    @property
    def remedy(self) -> "Remedy | None":
        """What to do about it, if the manager said that separately."""
        return None if self.detail is None else self.detail.remedy


class AccessError(ClientError):
    """No manager's address, or no certificate, is known; nothing was sent."""


class NoManagerError(ClientError):
    """No manager was reached, or the managers have no quorum, within the time given."""


class NotAManagerError(NoManagerError):
    """Something answers at the address, but it is not a manager of this cluster."""


class OutcomeUnknownError(NoManagerError):
    """Some attempts got no answer, so the request may have been applied; a retry is safe."""


class StreamBrokenError(ClientError):
    """The way to a container was lost while it was used: the manager, the node, or a connection between them."""


class CertificateRefusedError(ClientError):
    """A manager closed the connection on our certificate: expired, revoked, or of another cluster."""


class RequestError(ClientError):
    """A manager refused the request.  `code` is the gRPC status code's name, such as `NOT_FOUND`."""

    code: ClassVar[str] = "UNKNOWN"


class InvalidRequestError(RequestError):
    """The request is invalid, and will never succeed."""

    code = "INVALID_ARGUMENT"


class NotFoundError(RequestError):
    """There is no such object."""

    code = "NOT_FOUND"


class AlreadyExistsError(RequestError):
    """The name is taken."""

    code = "ALREADY_EXISTS"


class PreconditionError(RequestError):
    """The object is in use, or in a state that does not allow this."""

    code = "FAILED_PRECONDITION"


class ConflictError(RequestError):
    """The object changed since it was read: read it again, then retry."""

    code = "ABORTED"


class DeniedError(RequestError):
    """The certificate's role does not permit the request."""

    code = "PERMISSION_DENIED"


class FullError(RequestError):
    """The managers' disk is full: nothing was written."""

    code = "RESOURCE_EXHAUSTED"


class OutdatedError(RequestError):
    """The version to resume a watch from is too old: list the objects again, then watch."""

    code = "OUT_OF_RANGE"


class ImageError(ClientError):
    """An image could not be built, or copied from this machine."""


class BuildInputError(ImageError):
    """A file, a key or a base image that a build needs is missing or invalid."""


class NotConvergedError(ClientError):
    """The change was accepted, but is not complete in time; the text says what is missing."""


class UpdateStoppedError(ClientError):
    """An update was paused or rolled back because its new tasks failed."""


class TasksFailedError(ClientError):
    """Tasks of a service or a job failed, and are not started again; the text says how many, and why."""


REQUEST_ERRORS: dict[str, type[RequestError]] = {
    kind.code: kind
    for kind in (
        InvalidRequestError,
        NotFoundError,
        AlreadyExistsError,
        PreconditionError,
        ConflictError,
        DeniedError,
        FullError,
        OutdatedError,
    )
}
