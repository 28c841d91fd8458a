"""The lines of htpasswd files, with the hashes that the proxy can check."""

import re
from collections.abc import Sequence

from swarm_api.files._stored_secrets import secret_bytes
from swarm_api.files.user_text import plain_lines

MAX_USERS = 100
# The proxy computes the hash for every request, so a costly one would hold up all routes.
_MAX_BCRYPT_COST = 12
_MAX_SHA_ROUNDS = 100_000
_MAX_TOTAL_WORK = 20 * 2**_MAX_BCRYPT_COST  # it also computes all hashes whenever it loads its configuration

_NAME = re.compile(r"[\w.@+-][\w.@+' -]{0,63}")
_BASE64 = "[./A-Za-z0-9]"
_HASH = re.compile(
    rf"\$2[aby]\$(?P<cost>0[4-9]|[1-3][0-9])\${_BASE64}{{53}}"
    rf"|\$(?:5|(?P<long>6))\$(?:rounds=(?P<rounds>[1-9][0-9]{{3,8}})\$)?{_BASE64}{{1,16}}\$"
    rf"(?(long){_BASE64}{{86}}|{_BASE64}{{43}})"
    rf"|\$1\${_BASE64}{{1,8}}\${_BASE64}{{22}}"
)
APACHE_HASH = re.compile(rf"\$apr1\${_BASE64}{{1,8}}\${_BASE64}{{22}}|\{{SHA\}}[A-Za-z0-9+/]{{27}}=")
_HASH_IN_TEXT = re.compile(r"(?:\$\$?(?:2[abxy]|[156]|apr1)\$|\{SHA\})[\w./$=+]{20,}")
_REMEDY = "make the line with 'htpasswd -nB NAME'"


def parse_users(content: str | bytes) -> list[str]:
    """Return the lines `NAME:HASH` of an htpasswd file. Raise ValueError if there is none, or one is unusable."""
    if isinstance(content, bytes):
        content = secret_bytes(content).decode(errors="replace")
    lines = (line.strip() for line in plain_lines(content).splitlines())
    entries = (line for line in lines if line and not line.startswith("#"))
    users = [":".join(entry.split(":")[:2]) for entry in entries]  # a third field is a comment
    if not users:
        raise ValueError(f"No user is listed; {_REMEDY}.")
    check_users(users)
    return users


def check_users(users: Sequence[str]) -> None:
    """Raise ValueError unless the proxy can check all these lines. The error quotes none: they may be secret."""
    if len(users) > MAX_USERS:
        raise ValueError(f"A route has at most {MAX_USERS} users.")
    names: set[str] = set()
    for number, line in enumerate(users, 1):
        name, colon, hashed = line.partition(":")
        if not colon or not _NAME.fullmatch(name):
            raise ValueError(f"User {number} is not NAME:HASH, with a name of letters, digits and ._@+-; {_REMEDY}.")
        if name in names:
            raise ValueError(f"User {number} has the name of an earlier one; remove one of them.")
        names.add(name)
        _check_hash(hashed, f"The password of user {number}")
    if sum(2 ** int(line.split("$")[2]) for line in users if ":$2" in line) > _MAX_TOTAL_WORK:
        raise ValueError("The passwords take too long to load; a route has at most 20 of cost 12, or 80 of cost 10.")


def _check_hash(hashed: str, subject: str) -> None:
    if APACHE_HASH.fullmatch(hashed):
        return
    if hashed.startswith("$$"):
        raise ValueError(f"{subject} has $$ for each $, which only a compose file needs; write each $ once.")
    parts = _HASH.fullmatch(hashed)
    if parts is None:
        raise ValueError(
            f"{subject} is not a hash of a known kind; {_REMEDY}, and write each $ as $$ in a compose file."
        )
    if int(parts["cost"] or 0) > _MAX_BCRYPT_COST or int(parts["rounds"] or 0) > _MAX_SHA_ROUNDS:
        raise ValueError(
            f"{subject} takes too long to check, with a cost above {_MAX_BCRYPT_COST} or more than "
            f"{_MAX_SHA_ROUNDS} rounds; {_REMEDY}."
        )


def hide_hashes(text: str) -> str:
    """Return the text without the hashes of passwords in it."""
    return _HASH_IN_TEXT.sub("(hidden)", text)
