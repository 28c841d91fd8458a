"""The cluster's unlock key in the form that users copy: `SWMKEY-1-` and 256 random bits in 50 digits of base 36."""

import re
import secrets

from swarm_api.ids import base36
from swarm_api.types_pb2 import Remedy

from swarm_manager.errors import BadRequestError

PREFIX = "SWMKEY-1-"
_DIGITS = 50
_BITS = 256


def new_unlock_key() -> str:
    """A new random key."""
    return PREFIX + base36(secrets.randbits(_BITS), _DIGITS)


def unlock_key_bytes(text: str) -> bytes:
    """The key's 32 bytes; BadRequestError when the text is not a key."""
    found = re.fullmatch(rf"{PREFIX}([0-9a-z]{{{_DIGITS}}})", text.strip(), re.IGNORECASE | re.ASCII)
    number = int(found[1], 36) if found else 1 << _BITS
    if number >= 1 << _BITS:
        raise BadRequestError(
            f"this is not an unlock key, which is {PREFIX} and {_DIGITS} letters and digits",
            Remedy(
                action="Copy the unlock key again.",
                cli="copy it again from what 'swarm-cli unlock-key' prints",
                rpc="GetUnlockKey",
            ),
        )
    return number.to_bytes(_BITS // 8, "big")
