"""How a call that was not answered ended: a status code, a sentence for people, and metadata for programs.

The codes are gRPC's, because every other protocol has a mapping from them.
"""

from collections.abc import Iterable
from urllib.parse import quote

import grpc
from swarm_api.client.error_detail import ERROR_DETAIL, detail_in
from swarm_api.security.join_token import IdentityError

from swarm_manager import errors
from swarm_manager.ca.pki import PkiError

_MAX_STATUS_BYTES = 7000  # gRPC's clients may drop a status whose metadata exceed 8 KiB
#: The first match along an exception's classes wins, so a subclass may differ from its parent.
_CODES: dict[type[Exception], grpc.StatusCode] = {
    errors.BadRequestError: grpc.StatusCode.INVALID_ARGUMENT,
    errors.NotFoundError: grpc.StatusCode.NOT_FOUND,
    errors.AlreadyExistsError: grpc.StatusCode.ALREADY_EXISTS,
    errors.RefusedError: grpc.StatusCode.FAILED_PRECONDITION,
    errors.VersionConflictError: grpc.StatusCode.ABORTED,
    errors.DeniedError: grpc.StatusCode.PERMISSION_DENIED,
    errors.UnavailableError: grpc.StatusCode.UNAVAILABLE,
    errors.JournalFullError: grpc.StatusCode.RESOURCE_EXHAUSTED,
    errors.TooOldError: grpc.StatusCode.OUT_OF_RANGE,
    PkiError: grpc.StatusCode.INVALID_ARGUMENT,
    IdentityError: grpc.StatusCode.INVALID_ARGUMENT,
}


class StatusError(errors.ManagerError):
    """What a caller gets in place of an answer."""

    def __init__(self, code: grpc.StatusCode, text: str, trailing: Iterable[tuple[str, str | bytes]] = ()) -> None:
        super().__init__(text)
        self.code = code
        self.trailing = tuple(trailing)
        self.detail = detail_in(self.trailing)


def status_of(error: Exception) -> StatusError | None:
    """The status that an error is answered with; None: the error is a bug of ours, not an answer."""
    if isinstance(error, StatusError):
        return error
    for kind in type(error).__mro__:
        if kind in _CODES:
            trailing = (*getattr(error, "trailing", ()), *_detail(error))
            return StatusError(_CODES[kind], errors.sentence(str(error)), trailing)
    return None


def _detail(error: Exception) -> list[tuple[str, bytes]]:
    """Return the metadata with the error's cause and remedy; none where they would leave no room for its sentence."""
    if not isinstance(error, errors.ManagerError) or error.detail is None:
        return []
    detail = error.detail.SerializeToString()
    size_bytes = len(quote(str(error), safe=" ")) + len(detail) * 4 // 3  # as gRPC encodes them
    return [(ERROR_DETAIL, detail)] if size_bytes <= _MAX_STATUS_BYTES else []
