"""Users' passwords: the managers keep only an argon2id hash of each.

swarm-cli makes the hash itself; the web page leaves that to the leader.  To log in, the password itself is sent, over
TLS, and compared by the leader.  All hashes have the same parameters: so each comparison takes the same time and
memory, also that of a user who does not exist (`NO_ONE`).
"""

from argon2 import PasswordHasher, Type, extract_parameters
from argon2.exceptions import InvalidHashError, VerificationError

MIN_LENGTH = 12  # guesses are limited, but a stolen backup can be tried without limit
_LONGEST_HASH = 128
_HASHER = PasswordHasher(time_cost=2, memory_cost=19 * 1024, parallelism=1, hash_len=32, salt_len=16, type=Type.ID)
#: The hash of a password that no one knows.
NO_ONE = "$argon2id$v=19$m=19456,t=2,p=1$efN5tfrWv83f53Ux9D/2Dg$qIbUd27vSz0qQTu952Bw0XgOXUOnztpWjP+nI705I8o"


def hash_password(password: str) -> str:
    """The hash of a new password, with its salt and parameters as text."""
    return _HASHER.hash(password)


def is_hash(text: str) -> bool:
    """Whether `hash_password` made the text; others could take any time and memory to compare."""
    try:
        if len(text) > _LONGEST_HASH or _HASHER.check_needs_rehash(text):
            return False
        parameters = extract_parameters(text)
    except InvalidHashError:
        return False
    return (parameters.type, parameters.salt_len, parameters.hash_len) == (Type.ID, 16, 32)


def matches(password: str, hashed: str) -> bool:
    """Whether the hash is of this password.  Takes about 50 ms of processor time and 19 MiB."""
    try:
        return _HASHER.verify(hashed, password)
    except (VerificationError, InvalidHashError):
        return False
