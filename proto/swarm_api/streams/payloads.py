"""Messages that only carry bytes, such as the chunks of a stream: their size, and how to make them with few copies."""

MAX_MESSAGE_BYTES = 1024 * 1024  # of a message to a container; a node keeps a few for each stream
CHUNK_BYTES = MAX_MESSAGE_BYTES - 4096  # leaves room for the message around it; smaller ones cost as much each
_LENGTH_DELIMITED = 2  # the wire type of bytes: https://protobuf.dev/programming-guides/encoding/


def carrying(field_number: int, *parts: bytes) -> bytes:
    """A serialized message with one field of type bytes, which holds the parts.

    It copies them once.  Making the message and serializing it takes four times as long.
    """
    return b"".join((_varint(field_number << 3 | _LENGTH_DELIMITED), _varint(sum(map(len, parts))), *parts))


def _varint(number: int) -> bytes:
    digits = bytearray()
    while number > 0x7F:
        digits.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes((*digits, number))
