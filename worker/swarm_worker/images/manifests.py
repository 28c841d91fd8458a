"""Reads from a registry which image ids a digest stands for, which no engine tells without a pull.

It also asks what a tag stands for. That is a HEAD request, which registries do not count as a pull.

Each manifest is checked against its digest, so it does not matter who answers.  A login goes only to the registry and
to the token service that it names.
"""

import base64
import json
import time
import warnings
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any, NamedTuple, TypeVar
from urllib.parse import urlencode, urljoin, urlsplit
from urllib.request import parse_http_list, parse_keqv_list

import requests
import urllib3.exceptions
from requests.adapters import HTTPAdapter
from swarm_api._outgoing.blocking import Adapter
from swarm_api.files.machine_files import on_machine
from swarm_api.images.image_names import DOCKER_HUB, digest_of, is_digest, parse_image
from swarm_api.node_images_pb2 import CheckTagRequest, CheckTagResponse
from swarm_api.spec.constraints import same_architecture
from swarm_api.spec.platforms import can_run
from swarm_api.types_pb2 import Platform, RegistrySource

from swarm_worker.engine.node_login import node_login
from swarm_worker.tasks.runtime import RefusedError, RegistryBusyError

CERTIFICATES = Path("/etc/docker/certs.d")
MAX_BODY_BYTES = 4 * 2**20
_MAX_VARIANTS = 4  # of one architecture; a registry may count each as a pull
_MAX_REDIRECTS = 3
_CONNECT_S, _SILENCE_S = 5.0, 20.0
_SOURCE_TIMEOUT_S = 30.0
_ACCEPTED = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
_NO_ANSWER = (OSError, urllib3.exceptions.HTTPError)
_BROKEN = (*_NO_ANSWER, ValueError, LookupError, TypeError, AttributeError, RecursionError)

T = TypeVar("T")

warnings.filterwarnings("ignore", category=urllib3.exceptions.InsecureRequestWarning)  # the operator has allowed it


def read_ids(image: str, sources: Sequence[RegistrySource], platform: Platform) -> list[str]:
    """Return the ids that a pinned image may have on a platform. Blocks.

    RefusedError says why no source tells. It is a RegistryBusyError if one may tell later.
    """
    return _ask_in_turn(image, sources, lambda repository, digest: _ids_in(repository, digest, [platform]))


def check_tag(request: CheckTagRequest) -> CheckTagResponse:
    """Return a tag's digest and, unless the caller knows that, its ids. Blocks, and raises as `read_ids` does."""

    def ask(repository: _Repository, tag: str) -> CheckTagResponse:
        digest = repository.digest_of_tag(tag)
        if digest in request.known_digests:
            return CheckTagResponse(digest=digest)
        ids = _ids_in(repository, digest, request.platforms)
        if not ids:
            raise RefusedError("the tag has no image for the nodes' platform")
        return CheckTagResponse(digest=digest, ids=ids)

    return _ask_in_turn(request.name, request.registry.sources, ask)


def _ask_in_turn(image: str, sources: Sequence[RegistrySource], ask: Callable[["_Repository", str], T]) -> T:
    """Return the first answer of a source about the image's tag or digest."""
    name, reasons, may_pass = parse_image(image), [], False
    for source in sources:
        try:
            with closing(_Repository(source, name.path)) as repository:
                return ask(repository, name.version)
        except RefusedError as error:
            reasons.append(f"{source.host}: {error}")
            may_pass |= isinstance(error, RegistryBusyError)
        except _BROKEN as error:  # its text may quote a login or a proxy's password
            reasons.append(f"{source.host}: no usable answer ({type(error).__name__})")
            may_pass |= isinstance(error, _NO_ANSWER) and not isinstance(error, requests.exceptions.SSLError)
    raise (RegistryBusyError if may_pass else RefusedError)("; ".join(reasons))


def _ids_in(repository: "_Repository", digest: str, platforms: Sequence[Platform]) -> list[str]:
    manifests = [repository.manifest(digest)]
    if "manifests" in manifests[0]:
        entries = [entry for platform in platforms for entry in _entries_for(platform, manifests[0])]
        manifests = [repository.manifest(entry) for entry in dict.fromkeys(entries)]
    return [_checked(manifest["config"]["digest"]) for manifest in manifests]


def _entries_for(machine: Platform, index: dict[str, Any]) -> list[str]:
    """Return the digests of the machine's own architecture, or else of those that it also runs."""
    runnable: dict[str, str] = {}
    for entry in index["manifests"]:
        named = entry.get("platform") or {}
        platform = Platform(os=named.get("os", ""), architecture=named.get("architecture", ""))
        if can_run(machine, [platform]):
            runnable[entry["digest"]] = platform.architecture
    native = [digest for digest, name in runnable.items() if same_architecture(machine.architecture, name)]
    return (native or list(runnable))[:_MAX_VARIANTS]


def _checked(digest: str) -> str:
    if not is_digest(digest):
        raise RefusedError("a manifest has a digest of an unknown form")
    return digest


def _error_for(status: int, server: str) -> RefusedError:
    is_busy = status == HTTPStatus.TOO_MANY_REQUESTS or status >= HTTPStatus.INTERNAL_SERVER_ERROR
    return (RegistryBusyError if is_busy else RefusedError)(f"{server} answers with status {status}")


class _Answer(NamedTuple):
    status: int
    challenge: str  # empty after a redirect to another host
    body: bytes
    digest: str  # as the registry says


class _Trusting(Adapter):
    """Also trusts the CAs that the engine has for a registry."""

    def __init__(self, host: str) -> None:
        super().__init__("")
        for file in on_machine(CERTIFICATES / host).glob("*.crt"):
            with suppress(OSError):  # the others may do
                self._tls.load_verify_locations(file)


class _Repository:
    """One conversation with a registry about one repository."""

    def __init__(self, source: RegistrySource, path: str) -> None:
        self._source, self._path = source, path
        self._adapter = HTTPAdapter() if source.insecure else _Trusting(source.host)
        self._host = "registry-1.docker.io" if source.host == DOCKER_HUB else source.host
        self._scheme = "https"
        self._authorization = ""
        self._deadline = time.monotonic() + _SOURCE_TIMEOUT_S

    def close(self) -> None:
        self._adapter.close()

    def manifest(self, digest: str) -> Any:
        """Return the manifest or the index that has this digest."""
        answer = self._granted("GET", _checked(digest))
        if digest_of(answer.body) != digest:
            raise RefusedError("a manifest does not match its digest")
        return json.loads(answer.body)

    def digest_of_tag(self, tag: str) -> str:
        """Return what the tag stands for now."""
        digest = self._granted("HEAD", tag).digest
        if not is_digest(digest):
            raise RefusedError("it names no digest for the tag")
        return digest

    def _granted(self, method: str, version: str) -> _Answer:
        """Ask for a manifest, and log in if the registry wants that."""
        answer = self._ask_for(method, version)
        if answer.status == HTTPStatus.UNAUTHORIZED and answer.challenge:
            self._authorization = self._meet(answer.challenge)
            answer = self._ask_for(method, version)
        if answer.status != HTTPStatus.OK:
            raise _error_for(answer.status, "it")
        return answer

    def _ask_for(self, method: str, version: str) -> _Answer:
        place = f"{self._host}/v2/{self._path}/manifests/{version}"
        try:
            return self._request(method, f"{self._scheme}://{place}", self._authorization)
        except OSError:
            if not self._source.insecure or self._scheme == "http":
                raise
        self._scheme = "http"
        return self._request(method, f"http://{place}", self._authorization)

    def _meet(self, challenge: str) -> str:
        """Return the authorization that a challenge asks for."""
        kind, _, rest = challenge.partition(" ")
        if kind.lower() != "bearer":
            return self._login()
        named = parse_keqv_list(parse_http_list(rest))
        query = urlencode({"service": named.get("service", ""), "scope": f"repository:{self._path}:pull"})
        realm = named["realm"]
        answer = self._request("GET", f"{realm}{'&' if '?' in realm else '?'}{query}", self._login())
        if answer.status != HTTPStatus.OK:
            raise _error_for(answer.status, "its token service")
        granted = json.loads(answer.body)
        return f"Bearer {granted.get('token') or granted['access_token']}"

    def _login(self) -> str:
        """Return the cluster's login, or else the node's, as a header. It is empty if there is none."""
        user, password = self._source.username, self._source.password
        if not user and not self._source.login_namespace:
            with suppress(RefusedError):  # a public image needs none
                own = {key.lower(): value for key, value in node_login(self._source.host).items()}
                user, password = own.get("username", ""), own.get("password", "")
        return f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}" if user else ""

    def _request(self, method: str, url: str, authorization: str) -> _Answer:
        origin = urlsplit(url)[:2]
        for _ in range(1 + _MAX_REDIRECTS):
            is_home = urlsplit(url)[:2] == origin
            with self._send(method, url, authorization if is_home else "") as response:
                if not response.is_redirect:
                    challenge = response.headers.get("WWW-Authenticate", "") if is_home else ""
                    digest = response.headers.get("Docker-Content-Digest", "")
                    return _Answer(response.status_code, challenge, self._body_of(response), digest)
                url = urljoin(url, response.headers["Location"])
        raise RefusedError("it redirects too often")

    def _send(self, method: str, url: str, authorization: str) -> requests.Response:
        """Send one request. A session would follow redirects by its own rules, and add the logins of .netrc."""
        self._require_time()
        if urlsplit(url).scheme != "https" and not self._source.insecure:
            raise RefusedError("it names an address without HTTPS")
        headers = {"Accept": ", ".join(_ACCEPTED)} if "/manifests/" in url else {}
        if authorization:
            headers["Authorization"] = authorization
        request = requests.Request(method, url, headers).prepare()
        return self._adapter.send(
            request, stream=True, timeout=(_CONNECT_S, _SILENCE_S), verify=not self._source.insecure
        )

    def _body_of(self, response: requests.Response) -> bytes:
        body = bytearray()
        while part := response.raw.read1(2**16):
            body += part
            self._require_time()
            if len(body) > MAX_BODY_BYTES:
                raise RefusedError("its answer is too long")
        return bytes(body)

    def _require_time(self) -> None:
        if time.monotonic() > self._deadline:
            raise RegistryBusyError("it takes too long")
