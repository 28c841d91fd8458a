"""Calls to Docker's engine: one client for each thread, explicit timeouts, and the worker's own exceptions.

An engine that answers with an error has refused (RefusedError, NotFoundError).  One that does not answer in time is
unavailable (UnavailableError), and whether it did what was asked is unknown.
"""

import contextlib
import errno
import socket
import threading
from collections.abc import Iterator
from typing import Any

import docker
import docker.errors
import requests
import urllib3
from docker.transport import UnixHTTPAdapter

from swarm_worker.engine.spec import ApiVersion
from swarm_worker.tasks.runtime import ImageMissingError, NotFoundError, RefusedError, UnavailableError

SHORT_TIMEOUT_S = 15  # lists, inspections, signals
LONG_TIMEOUT_S = 120  # creating, starting, removing: a busy disk is slow
PULL_IDLE_TIMEOUT_S = 300  # without any progress of a pull

#: The newest API that this adapter was written for, and the oldest that has everything it needs (Docker 19.03).
NEWEST_API: ApiVersion = (1, 51)
OLDEST_API: ApiVersion = (1, 40)

_OVER_SOCKET = "http+docker://localhost"  # the library's URL of an engine on a unix socket
_NO_ANSWER = (docker.errors.DockerException, requests.RequestException, urllib3.exceptions.HTTPError, OSError)


class _OnePool(UnixHTTPAdapter):  # type: ignore[misc]  # the library has no types
    """Reuses a connection for any URL. The library keeps one open for each of 25 URLs, whatever `num_pools` says."""

    def get_connection(self, _url: str, proxies: object = None) -> Any:
        return super().get_connection(_OVER_SOCKET, proxies)


class _Client(docker.APIClient):  # type: ignore[misc]  # the library has no types
    """Keeps its timeout where the library would wait forever, as in a pull."""

    def post(self, url: str, *, timeout: float | None = None, **options: Any) -> Any:
        return super().post(url, timeout=timeout or self.timeout, **options)


class DockerApi:
    """Access to one engine from any thread."""

    def __init__(self, address: str) -> None:
        """`address` as in DOCKER_HOST: `unix:///var/run/docker.sock`."""
        self.address = address
        self.negotiations = 0  # it grows whenever the engine may have restarted
        self._version = ""
        self._local = threading.local()

    @property
    def version(self) -> ApiVersion:
        """The API version spoken; (0, 0) before the first successful call."""
        major, _, minor = self._version.partition(".")
        return (int(major), int(minor)) if self._version else (0, 0)

    @contextlib.contextmanager
    def call(self, timeout_s: int) -> Iterator[docker.APIClient]:
        """This thread's client, for one call or a few; every exception of the library becomes an EngineError."""
        with self.translated_errors():
            client = self._client()
            client.timeout = timeout_s
            yield client

    def negotiate(self) -> None:
        """Agree on an API version, at first and whenever the engine came back: it may have been upgraded."""
        with self.translated_errors():
            client = self._new_client(_text(OLDEST_API))
            with contextlib.closing(client):
                offered = str(client.version(api_version=False)["ApiVersion"])
        major, _, minor = offered.partition(".")
        agreed = min((int(major), int(minor)), NEWEST_API)
        if agreed < OLDEST_API:
            raise UnavailableError(
                f"Docker on {self.address} is too old: it has API {offered}, and {_text(OLDEST_API)} is needed; "
                "upgrade Docker to 19.03 or later."
            )
        self._version = _text(agreed)
        self.negotiations += 1

    def events_client(self) -> docker.APIClient:
        """A separate client for the stream of events, which has no timeout. The caller closes it."""
        return self._new_client(self._version)

    def _client(self) -> docker.APIClient:
        if not self._version:
            self.negotiate()
        client = getattr(self._local, "client", None)
        if client is None or self._local.version != self._version:
            client = self._new_client(self._version)
            self._local.client, self._local.version = client, self._version
        return client

    def _new_client(self, version: str) -> docker.APIClient:
        client = _Client(self.address, version=version, timeout=SHORT_TIMEOUT_S)
        if client.base_url == _OVER_SOCKET:
            client.mount(_OVER_SOCKET, _OnePool(client.get_adapter(_OVER_SOCKET).socket_path, SHORT_TIMEOUT_S))
        return client

    @contextlib.contextmanager
    def translated_errors(self) -> Iterator[None]:
        """Turn the library's exceptions into EngineErrors."""
        try:
            yield
        except docker.errors.ImageNotFound as error:
            raise ImageMissingError(_explanation(error)) from error
        except docker.errors.NotFound as error:
            raise NotFoundError(_explanation(error)) from error
        except docker.errors.APIError as error:
            if error.status_code == requests.codes.service_unavailable:
                raise UnavailableError(self._diagnose(_explanation(error))) from error
            raise RefusedError(_explanation(error)) from error
        except requests.exceptions.Timeout as error:
            raise UnavailableError(f"Docker on {self.address} did not answer in time.") from error
        except _NO_ANSWER as error:
            raise UnavailableError(self._diagnose(str(error))) from error

    def _diagnose(self, fallback: str) -> str:
        """Why the engine does not answer and what to do about it, in one sentence."""
        path = self.address.removeprefix("unix://")
        if path == self.address:
            return f"Docker does not answer on {self.address}: {fallback}."
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(SHORT_TIMEOUT_S)
                connection.connect(path)
        except PermissionError:
            return f"No permission to use Docker's socket {path}: run swarm-worker as root."
        except OSError as error:
            refused = error.errno == errno.ECONNREFUSED
            reason = "no process listens there" if refused else (error.strerror or str(error))
            return f"Docker does not answer on {path}: {reason}; install or start it ('systemctl start docker')."
        return f"Docker on {path} closed the connection: {fallback}."


def _explanation(error: docker.errors.APIError) -> str:
    """The engine's own message."""
    text = error.explanation or str(error)
    return str(text.decode(errors="replace") if isinstance(text, bytes) else text).strip()


def _text(version: ApiVersion) -> str:
    return f"{version[0]}.{version[1]}"
