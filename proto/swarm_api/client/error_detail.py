"""The cause and the remedy of an error, in the trailing metadata of its call."""

from collections.abc import Iterable
from contextlib import suppress

from google.protobuf.message import DecodeError

from swarm_api.types_pb2 import ErrorDetail

#: Key of trailing metadata with a serialized ErrorDetail.
ERROR_DETAIL = "swarm-error-bin"


def detail_in(trailing: Iterable[tuple[str, str | bytes]]) -> ErrorDetail | None:
    """Return the detail that the metadata carry, if any."""
    for key, value in trailing:
        if key == ERROR_DETAIL and isinstance(value, bytes):
            with suppress(DecodeError):  # the status message still says it all
                return ErrorDetail.FromString(value)
    return None
