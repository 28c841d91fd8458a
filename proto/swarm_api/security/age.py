"""Files in the age format (https://age-encryption.org/v1), encrypted with a passphrase; `age --decrypt` opens them.

Theory of operation
    The header holds a random file key, wrapped with a key that scrypt derives from the passphrase, and a MAC under the
    file key.  The payload follows in chunks of 64 KiB, ChaCha20-Poly1305 each, whose nonce is the chunk's number and
    whether it is the last: no chunk can be changed, dropped, moved, doubled or taken from another file, and a file
    that ends early lacks its last chunk.

    Both directions stream, so a backup may be larger than memory.  That, and a choice of scrypt's cost, is why this is
    not `pyrage`, which the tests use to check both directions (docs/internals/design.md#backup-format).
"""

import base64
import binascii
import hashlib
import hmac
import os
import re
from collections.abc import Iterable, Iterator
from typing import Protocol

CHUNK_BYTES = 64 * 1024
#: log2 of scrypt's N, as the age command uses it: 256 MiB of memory and about half a second for each guess.
WORK_FACTOR = 18

_MAX_WORK_FACTOR = 20  # 1 GiB: a forged file must not take all memory of the machine that reads it
_INTRO = b"age-encryption.org/v1"
_LABEL = b"age-encryption.org/v1/scrypt"
_STANZA = re.compile(rb"-> scrypt ([A-Za-z0-9+/]{22}) ([1-9][0-9]?)")
_TAG_BYTES = 16
_FILE_KEY_BYTES = 16
_NONCE_BYTES = 16
_LONGEST_LINE_BYTES = 256


class AgeError(Exception):
    """The file cannot be decrypted; the text says why in one sentence."""


class NotAnAgeFileError(AgeError):
    """The file is not an age file that is encrypted with a passphrase."""


class WrongPassphraseError(AgeError):
    """The passphrase is not the one of this file."""


class Source(Protocol):
    """Where the bytes of a file come from."""

    def read(self, size_bytes: int, /) -> bytes: ...


def encrypt(plain: Iterable[bytes], passphrase: bytes, *, work_factor: int = WORK_FACTOR) -> Iterator[bytes]:
    """Yield the bytes of the file for the bytes of `plain`, which may come in pieces of any size."""
    from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

    file_key, salt, nonce = os.urandom(_FILE_KEY_BYTES), os.urandom(16), os.urandom(_NONCE_BYTES)
    wrapped = ChaCha20Poly1305(_wrapping_key(passphrase, salt, work_factor)).encrypt(bytes(12), file_key, None)
    header = b"%s\n-> scrypt %s %d\n%s\n---" % (_INTRO, _encode(salt), work_factor, _encode(wrapped))
    yield header + b" " + _encode(_mac(file_key, header)) + b"\n" + nonce
    cipher = ChaCha20Poly1305(_derive(file_key, salt=nonce, purpose=b"payload"))
    for number, (chunk, is_last) in enumerate(_regrouped(plain)):
        yield cipher.encrypt(_chunk_nonce(number, is_last=is_last), chunk, None)


def decrypt(source: Source, passphrase: bytes) -> Iterator[bytes]:
    """Yield what was encrypted, chunk by chunk.

    Raises AgeError, possibly only at the end, unless the whole file is as it was written: do not act on the chunks
    before the iterator has ended.
    """
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

    file_key = _read_header(source, passphrase)
    cipher = ChaCha20Poly1305(_derive(file_key, salt=read_exactly(source, _NONCE_BYTES), purpose=b"payload"))
    number, chunk = 0, read_exactly(source, CHUNK_BYTES + _TAG_BYTES)
    while True:
        following = read_exactly(source, CHUNK_BYTES + _TAG_BYTES)
        try:
            plain = cipher.decrypt(_chunk_nonce(number, is_last=not following), chunk, None)
        except (InvalidTag, ValueError) as error:
            raise AgeError("The file is damaged, cut off or was tampered with: use another copy.") from error
        if not plain and number:
            raise AgeError("The file is damaged: its last chunk is empty; use another copy.")
        yield plain
        if not following:
            return
        number, chunk = number + 1, following


def read_exactly(source: Source, size_bytes: int) -> bytes:
    """`size_bytes` bytes, or all there are: a pipe gives less at a time."""
    parts, missing = [], size_bytes
    while missing and (part := source.read(missing)):
        parts.append(part)
        missing -= len(part)
    return b"".join(parts)


def _read_header(source: Source, passphrase: bytes) -> bytes:
    """Read the header and return the file key."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

    intro, stanza, body, end = (_read_line(source) for _ in range(4))
    found = _STANZA.fullmatch(stanza)
    if intro != _INTRO or found is None or not end.startswith(b"--- "):
        raise NotAnAgeFileError("The file is not encrypted with a passphrase in the age format.")
    work_factor = int(found[2])
    if work_factor > _MAX_WORK_FACTOR:
        raise AgeError(f"The file asks for {1 << work_factor - 10} MiB of memory to try a passphrase: it is damaged.")
    try:
        key = _wrapping_key(passphrase, _decode(found[1]), work_factor)
        file_key = ChaCha20Poly1305(key).decrypt(bytes(12), _decode(body), None)
    except (InvalidTag, ValueError) as error:
        raise WrongPassphraseError(
            "The passphrase is wrong (or the first bytes of the file are damaged): try again with the right one."
        ) from error
    if not hmac.compare_digest(_encode(_mac(file_key, b"\n".join((intro, stanza, body, b"---")))), end[4:]):
        raise AgeError("The file is damaged in its first bytes: use another copy.")
    return file_key


def _read_line(source: Source) -> bytes:
    line = bytearray()
    while (byte := source.read(1)) not in (b"", b"\n"):
        line += byte
        if len(line) > _LONGEST_LINE_BYTES:
            break
    return bytes(line)


def _wrapping_key(passphrase: bytes, salt: bytes, work_factor: int) -> bytes:
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

    return Scrypt(_LABEL + salt, 32, 1 << work_factor, 8, 1).derive(passphrase)


def _derive(file_key: bytes, *, salt: bytes, purpose: bytes) -> bytes:
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(SHA256(), 32, salt, purpose).derive(file_key)


def _mac(file_key: bytes, header: bytes) -> bytes:
    return hmac.digest(_derive(file_key, salt=b"", purpose=b"header"), header, hashlib.sha256)


def _encode(data: bytes) -> bytes:
    return base64.b64encode(data).rstrip(b"=")


def _decode(text: bytes) -> bytes:
    """The bytes of unpadded base64; ValueError for any text that `_encode` does not write."""
    data = binascii.a2b_base64(text + b"=" * (-len(text) % 4), strict_mode=True)
    if _encode(data) != text:
        raise ValueError("the base64 is not canonical")
    return data


def _chunk_nonce(number: int, *, is_last: bool) -> bytes:
    return number.to_bytes(11, "big") + bytes((is_last,))


def _regrouped(pieces: Iterable[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Yield the same bytes in chunks of CHUNK_BYTES with whether each is the last; there is at least one."""
    pending = bytearray()
    for piece in pieces:
        pending += piece
        while len(pending) > CHUNK_BYTES:
            yield bytes(pending[:CHUNK_BYTES]), False
            del pending[:CHUNK_BYTES]
    yield bytes(pending), True
