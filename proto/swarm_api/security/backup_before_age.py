"""Reads backups in the format of release 0.1.

A head of 64 bytes (magic, version, scrypt's cost, salt, MAC), then chunks of 64 KiB, AES-256-GCM, each bound to the
head.  Nothing writes this format now.
"""

import hashlib
import hmac
import struct
from collections.abc import Iterator

from swarm_api.security.age import CHUNK_BYTES, AgeError, Source, WrongPassphraseError, read_exactly

MAGIC = b"RSWBACK\x00"

_TAG_BYTES = 16
_HEAD = struct.Struct(">8sHBBB3x16s")  # magic, version, log2 of scrypt's n, r, p, salt
_DAMAGED = "The backup is damaged, cut off or was tampered with: use another copy."


def decrypt(source: Source, passphrase: bytes) -> Iterator[bytes]:
    """Yield the content; AgeError, possibly only at the end, unless the whole file is as it was written."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

    head, mac = read_exactly(source, _HEAD.size), read_exactly(source, hashlib.sha256().digest_size)
    if len(head) < _HEAD.size:
        raise AgeError(_DAMAGED)
    _, version, log_n, r, p, salt = _HEAD.unpack(head)
    if version != 1 or not (1 <= log_n <= 20 and 1 <= r <= 16 and 1 <= p <= 4):
        raise AgeError(_DAMAGED)
    keys = Scrypt(salt, 64, 1 << log_n, r, p).derive(passphrase)
    if not hmac.compare_digest(hmac.digest(keys[:32], head, "sha256"), mac):
        raise WrongPassphraseError("The passphrase is not the one of this backup: try again with the right one.")
    cipher = AESGCM(keys[32:])
    number, chunk = 0, read_exactly(source, CHUNK_BYTES + _TAG_BYTES)
    while True:
        following = read_exactly(source, CHUNK_BYTES + _TAG_BYTES)
        try:
            yield cipher.decrypt(number.to_bytes(11, "big") + bytes((not following,)), chunk, head)
        except (InvalidTag, ValueError) as error:
            raise AgeError(_DAMAGED) from error
        if not following:
            return
        number, chunk = number + 1, following
