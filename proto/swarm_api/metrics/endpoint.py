"""Where a daemon serves its metrics, and who may read them.

Metrics name services, images and nodes, so they are never open to a network: on a loopback address everyone on the
machine may read them, and on any other address only who has the token, over TLS.
"""

import hmac
import ipaddress
from dataclasses import dataclass
from pathlib import Path

from swarm_api.addresses import AddressError, is_ip, split_address
from swarm_api.files._stored_secrets import secret_bytes

MIN_TOKEN_LENGTH = 16


class EndpointError(ValueError):
    """Metrics cannot be served like this; `str()` names the setting and says what to do."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """An address, and the file with the token that readers must have; without one, the address is a loopback one."""

    host: str
    port: int
    token_file: Path | None

    @property
    def is_local(self) -> bool:
        """Whether only this machine can connect to it."""
        return self.host == "localhost" or (is_ip(self.host) and ipaddress.ip_address(self.host).is_loopback)

    def admits(self, authorization: str) -> bool:
        """Whether this is the value of an `Authorization` header with the token, or none is needed.

        The file is read each time, so that another token counts at once.  Raises EndpointError when it has none.
        """
        if self.token_file is None:
            return True
        scheme, _, given = authorization.partition(" ")
        return scheme.lower() == "bearer" and hmac.compare_digest(given.strip().encode(), _read_token(self.token_file))


def endpoint_at(address: str, token_file: Path | None) -> Endpoint:
    """The endpoint of the settings `metrics_address` and `metrics_token_file`; EndpointError when they do not do."""
    try:
        host, port = split_address(address)
    except AddressError as error:
        raise EndpointError(f"metrics_address {error}") from error
    endpoint = Endpoint(host, port, token_file)
    if token_file is not None:
        _read_token(token_file)
    elif not endpoint.is_local:
        raise EndpointError(
            f"metrics_address {address} can be reached from other machines: set metrics_token_file to a file with a "
            f"token that readers must have, or use 127.0.0.1:{port}"
        )
    return endpoint


def _read_token(file: Path) -> bytes:
    try:
        token = secret_bytes(file.read_bytes()).strip()
    except OSError as error:
        raise EndpointError(f"metrics_token_file {file} cannot be read: {error.strerror}") from error
    if len(token) < MIN_TOKEN_LENGTH:
        raise EndpointError(
            f"metrics_token_file {file} must have a token of at least {MIN_TOKEN_LENGTH} characters: make one with "
            "'openssl rand -hex 32'"
        )
    return token
