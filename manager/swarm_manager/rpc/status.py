"""How a call that was not answered ended: a status code, a sentence for people, and metadata for programs.

The codes are gRPC's, because every other protocol has a mapping from them.
"""

from collections.abc import Iterable
from urllib.parse import quote

import grpc
from swarm_api.client.error_detail import ERROR_DETAIL, detail_in
from swarm_api.security.join_token import IdentityError
from swarm_api.streams.payloads import carrying
from swarm_api.types_pb2 import ERROR_REASON_UNSPECIFIED, ErrorDetail, ErrorReason

from swarm_manager import errors
from swarm_manager.ca.pki import PkiError

_MAX_STATUS_BYTES = 7000  # gRPC's clients may drop a status whose metadata exceed 8 KiB
_STANDARD_DETAILS = "grpc-status-details-bin"
_DETAIL_TYPE_URL = f"type.googleapis.com/{ErrorDetail.DESCRIPTOR.full_name}".encode()
#: The first match along an exception's classes wins, so a subclass may differ from its parent.
_CODES: dict[type[Exception], grpc.StatusCode] = {
    errors.BadRequestError: grpc.StatusCode.INVALID_ARGUMENT,
    errors.NotFoundError: grpc.StatusCode.NOT_FOUND,
    errors.AlreadyExistsError: grpc.StatusCode.ALREADY_EXISTS,
    errors.RefusedError: grpc.StatusCode.FAILED_PRECONDITION,
    errors.VersionConflictError: grpc.StatusCode.ABORTED,
    errors.DeniedError: grpc.StatusCode.PERMISSION_DENIED,
    errors.UnavailableError: grpc.StatusCode.UNAVAILABLE,
    errors.BusyError: grpc.StatusCode.UNAVAILABLE,  # which every client retries
    errors.JournalFullError: grpc.StatusCode.RESOURCE_EXHAUSTED,
    errors.TooOldError: grpc.StatusCode.OUT_OF_RANGE,
    PkiError: grpc.StatusCode.INVALID_ARGUMENT,
    IdentityError: grpc.StatusCode.INVALID_ARGUMENT,
}


class StatusError(errors.ManagerError):
    """What a caller gets in place of an answer."""

    def __init__(
        self,
        code: grpc.StatusCode,
        text: str,
        trailing: Iterable[tuple[str, str | bytes]] = (),
        *,
        reason: ErrorReason.ValueType = ERROR_REASON_UNSPECIFIED,
    ) -> None:
        super().__init__(text, reason=reason)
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
            reason = error.reason if isinstance(error, errors.ManagerError) else ERROR_REASON_UNSPECIFIED
            return StatusError(_CODES[kind], errors.sentence(str(error)), trailing, reason=reason)
    return None


def _detail(error: Exception) -> list[tuple[str, bytes]]:
    """Return the metadata with the error's cause and remedy; none where they would leave no room for its sentence."""
    if not isinstance(error, errors.ManagerError) or error.detail is None:
        return []
    trailing = [(ERROR_DETAIL, error.detail.SerializeToString())]
    return trailing if _fits(str(error), trailing) else []


def grpc_trailing(status: StatusError) -> list[tuple[str, str | bytes]]:
    """Return the status's metadata and, if there is room, its detail once more where gRPC's libraries look for it.

    Released clients read only our own key, so that has the first claim to the room.
    """
    own = [(key, value) for key, value in status.trailing if key != _STANDARD_DETAILS]  # a leader has sent both
    if status.detail is None:
        return own
    both = [*own, (_STANDARD_DETAILS, _standard_status(status.code, str(status), status.detail))]
    return both if _fits(str(status), both) else own


def _standard_status(code: grpc.StatusCode, text: str, detail: ErrorDetail) -> bytes:
    """Serialize a google.rpc.Status, whose three fields are not worth a dependency.

    It has to repeat the code and the whole text: Go takes them from here, and Python checks that they are the same.
    """
    as_any = carrying(1, _DETAIL_TYPE_URL) + carrying(2, detail.SerializeToString())
    code_field = bytes((1 << 3, code.value[0]))  # field 1, a number below 128
    return code_field + carrying(2, text.encode()) + carrying(3, as_any)


def _fits(text: str, trailing: Iterable[tuple[str, str | bytes]]) -> bool:
    """Return whether every client accepts a status of this size, as gRPC encodes it."""
    metadata_bytes = sum(len(value) for _, value in trailing) * 4 // 3
    return len(quote(text, safe=" ")) + metadata_bytes <= _MAX_STATUS_BYTES
