"""Identifiers: 25 characters of lower-case base 36, as Docker's API has them."""

import hashlib
import secrets

ID_LENGTH = 25
ALPHABET = "0123456789abcdefghijklmnopqrstuvwxyz"


def new_id() -> str:
    """A fresh random id (about 129 bits). It may begin with a digit."""
    return base36(secrets.randbits(129) % 36**ID_LENGTH, ID_LENGTH)


def short_id(object_id: str) -> str:
    """As tables and messages show an id: its first 12 characters, as Docker does."""
    return object_id[:12]


def hex_id(object_id: str) -> str:
    """Return the 64 hexadecimal digits by which Docker's clients know the container of a service or task."""
    return hashlib.sha256(object_id.encode()).hexdigest()


def short_digest(digest: str) -> str:
    """As messages show the digest of a layer."""
    return short_id(digest.removeprefix("sha256:"))


def base36(number: int, width: int) -> str:
    """`number` in base 36, padded with zeros to `width` characters."""
    digits = []
    while number:
        number, rest = divmod(number, 36)
        digits.append(ALPHABET[rest])
    return "".join(reversed(digits)).rjust(width, "0")
