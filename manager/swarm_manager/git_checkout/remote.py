"""Where a repository is, how to log in to it, and how its server is recognized."""

import base64
import hashlib
import re
from dataclasses import dataclass, field
from typing import NamedTuple

from swarm_api.files._stored_secrets import secret_text

_HOST = r"(?P<host>[A-Za-z0-9_][\w.-]*|\[[0-9A-Fa-f:.]+\])"
_USER = r"(?:\w[\w.+-]*@)"
_PORT = r"(?::(?P<port>\d{1,5}))?"
_PATH = r"[\w~/.%+][\w~/.%+@=,-]*"
_HTTPS = re.compile(rf"https://{_HOST}{_PORT}/{_PATH}", re.ASCII)
_SSH = re.compile(rf"ssh://{_USER}?{_HOST}{_PORT}/{_PATH}", re.ASCII)
_SHORT_SSH = re.compile(rf"{_USER}{_HOST}:(?P<port>){_PATH}", re.ASCII)
_WITH_LOGIN = re.compile(r"https?://[^/]*@|\w+://[^/@]*:[^/]*@")
_BASE64 = r"(?:[A-Za-z0-9+/]{4})+(?:[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{2}==)?"
_HOST_KEY = re.compile(rf"(?:([^@\s]\S*)\s+)??((?:ssh|ecdsa)-[\w@.-]+)\s+(AAAA{_BASE64})(?:\s.*)?")
_MAX_URL_LENGTH = 1024
_MAX_PORT = 65535
_ANY_USER = "x-access-token"  # GitHub's name for a token. Most servers ignore it, but Bitbucket wants its own


class CheckoutError(Exception):
    """A repository could not be read or deployed. The text says why, and what to do."""

    def __init__(self, sentence: str, *, is_outage: bool = False) -> None:
        super().__init__(sentence)
        self.is_outage = is_outage  #: the commit is not at fault, so another try may work


@dataclass(frozen=True, slots=True)
class Remote:
    """A branch of a repository, and the means to read it."""

    url: str
    branch: str = ""  #: empty: the one that the repository's HEAD names
    login: bytes = field(default=b"", repr=False)  #: a private key for ssh; a token or `user:token` for HTTPS
    host_keys: str = ""  #: for ssh: what `parse_host_keys` takes


class HostKeys(NamedTuple):
    """The keys of an ssh server."""

    text: str  #: lines of a known_hosts file
    fingerprints: tuple[str, ...]  #: one for each line, such as `ssh-ed25519 SHA256:...`


class Server(NamedTuple):
    """The server that a URL names."""

    host: str  #: an IPv6 address has brackets
    port: int


def check_url(url: str) -> None:
    """Raise CheckoutError unless this is the HTTPS or ssh address of a repository, without a login in it."""
    server_of(url)


def is_ssh(url: str) -> bool:
    """Say whether a valid URL is reached over ssh."""
    return not url.startswith("https://")


def server_of(url: str) -> Server:
    """Return the server of a URL. Raises CheckoutError, which never quotes the URL: it may have a password."""
    if _WITH_LOGIN.match(url):
        raise CheckoutError(
            "The repository's URL has a login in it, which others could read; "
            "remove the 'USER@' or 'USER:TOKEN@', and put the token or 'user:token' into a secret."
        )
    found = _HTTPS.fullmatch(url) or _SSH.fullmatch(url) or _SHORT_SSH.fullmatch(url)
    if found is None or len(url) > _MAX_URL_LENGTH or int(found["port"] or 0) > _MAX_PORT:
        raise CheckoutError(
            "The repository's URL is not one that can be followed; "
            "write https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH."
        )
    default_port = 22 if is_ssh(url) else 443
    return Server(found["host"], int(found["port"] or default_port))


def parse_host_keys(text: str) -> HostKeys:
    """Read lines of a known_hosts file, or public keys without a host. Raises CheckoutError."""
    keys = {}
    for line in map(str.strip, text.splitlines()):
        if not line or line.startswith("#"):
            continue
        found = _HOST_KEY.fullmatch(line)
        if found is None:
            raise CheckoutError("A host key is not valid; give a line that 'ssh-keyscan HOST' prints.")
        hosts, kind, key = found.groups()
        digest = base64.b64encode(hashlib.sha256(base64.b64decode(key)).digest()).decode().rstrip("=")
        keys[f"{hosts or '*'} {kind} {key}\n"] = f"{kind} SHA256:{digest}"
    if not keys:
        raise CheckoutError("No host key of the git server is known; give a line that 'ssh-keyscan HOST' prints.")
    lines = sorted(keys)
    return HostKeys("".join(lines), tuple(keys[line] for line in lines))


def private_key(login: bytes) -> str:
    """Return a key in the only form that ssh reads, whichever editor has saved it. Raises CheckoutError."""
    lines = [line.strip() for line in secret_text(login).strip().splitlines()]
    key = "\n".join(lines) + "\n"
    if "PRIVATE KEY-----\n" not in key:
        raise CheckoutError(
            "The secret is not a private ssh key; store the key's file that does not end in '.pub'.", is_outage=True
        )
    return key


def user_and_token(login: bytes) -> tuple[str, str]:
    """Return the login for HTTPS. Raises CheckoutError."""
    text = secret_text(login).strip()
    if not text.isprintable():
        raise CheckoutError(
            "The secret is not a login for HTTPS; store one line with a token or 'user:token', or use an ssh URL.",
            is_outage=True,
        )
    user, colon, token = text.partition(":")
    return (user or _ANY_USER, token) if colon else (_ANY_USER, text)
