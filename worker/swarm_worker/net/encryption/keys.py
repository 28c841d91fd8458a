"""This node's WireGuard keys. The private ones never leave the machine.

A key is replaced after ROTATE_AFTER_S.  The other nodes must know the next key before this node uses it, so there are
two for a moment: the managers are sent the newest one, and the device gets the one that they gave to the other nodes.
"""

import time
from base64 import b64decode, b64encode
from collections.abc import Callable
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import write_private

from swarm_worker.net.errors import KeyFileError

ROTATE_AFTER_S = 30 * 24 * 3600.0


class OverlayKeys:
    """The keys in a file, one a line in base64, oldest first. Its modification time is the age of the newest."""

    def __init__(self, file: Path, clock: Callable[[], float] = time.time) -> None:
        self._file = file
        self._clock = clock

    def newest(self) -> bytes:
        """The public key that the other nodes should use. Makes one when there is none, or when it is time for another.

        Raises KeyFileError.
        """
        keys = self._load()
        if not keys or (len(keys) == 1 and self._clock() - self._file.stat().st_mtime > ROTATE_AFTER_S):
            keys = [*keys, X25519PrivateKey.generate()]
            self._save(keys)
        return _public(keys[-1])

    def private_key(self, public_key: bytes) -> str:
        """The private key in base64 for a public key that the other nodes use; earlier keys are forgotten.

        Raises KeyFileError when this node does not have it.
        """
        keys = self._load()
        for number, key in enumerate(keys):
            if _public(key) == public_key:
                if number:
                    self._save(keys[number:])
                return b64encode(key.private_bytes_raw()).decode()
        raise KeyFileError(
            "The other nodes do not know this node's key for encrypted networks yet; the managers are being sent it."
        )

    def _load(self) -> list[X25519PrivateKey]:
        try:
            lines = self._file.read_bytes().split() if is_there(self._file) else []
            return [X25519PrivateKey.from_private_bytes(b64decode(line, validate=True)) for line in lines]
        except OSError as error:
            raise KeyFileError(f"The file {self._file} cannot be read: {error.strerror}.") from error
        except ValueError as error:
            raise KeyFileError(
                f"The file {self._file} is damaged: remove it, and the node makes another key."
            ) from error

    def _save(self, keys: list[X25519PrivateKey]) -> None:
        try:
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(self._file, b"".join(b64encode(key.private_bytes_raw()) + b"\n" for key in keys))
        except OSError as error:
            raise KeyFileError(f"The file {self._file} cannot be written: {error.strerror}.") from error


def _public(key: X25519PrivateKey) -> bytes:
    return key.public_key().public_bytes_raw()
