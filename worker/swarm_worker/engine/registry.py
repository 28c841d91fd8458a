"""Makes the engine use the cluster's logins, mirrors and insecure registries, without a change to its own settings.

The engine does all the talking, so its certificates, proxies and checks of digests apply.  For a mirror it is given
the image's name there.  An insecure registry is relayed through a port on loopback, which every engine takes for
insecure.  Afterwards the image gets the name that was asked for.
"""

import base64
import contextlib
import re
import select
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, TypeVar
from urllib.parse import urlsplit

import docker.utils
from swarm_api.images.image_names import parse_image
from swarm_api.registries_pb2 import ResolveImageResponse
from swarm_api.spec.platforms import known_platforms
from swarm_api.types_pb2 import Platform, RegistrySource

from swarm_worker.engine import parse
from swarm_worker.engine.api import LONG_TIMEOUT_S, PULL_IDLE_TIMEOUT_S, SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.node_login import node_login
from swarm_worker.tasks.runtime import (
    PROGRESS_INTERVAL_S,
    DownloadFailedError,
    EngineError,
    ImageRefusedError,
    NotFoundError,
    RefusedError,
    RegistryBusyError,
    UnavailableError,
    layers_progress,
)

_PART_SIZE_BYTES = 256 * 1024
_POLL_INTERVAL_S = 0.05
_LONGEST_REASON = 400  # characters; a registry chooses the text
_LOGIN_REFUSALS = ("unauthorized", "no basic auth credentials", "authorization failed", "pull access denied")
# These may also come from a quota or a proxy. A file's "permission denied" is none of them.
_DENIAL = re.compile(r"(^|: )(denied|forbidden)\b|insufficient_scope|\b403 forbidden|\b(http|status|code):? 403\b")
_RATE_LIMIT = re.compile(r"\btoomanyrequests:|too many requests|\b(http|status|code):? 429\b")
_SERVER_ERROR = re.compile(r"\b50[0234] (internal server error|bad gateway|service unavailable|gateway time)")
_BUSY_PAUSES_S = (0.3, 1.0, 2.0)  # some registries allow one request a second, and a deploy asks for all its images
_ABSENCE = re.compile(r"manifest unknown|name unknown|: not found$|no matching manifest|no such host")
_WITH_LAYERS = ("Downloading", "Download complete", "Extracting")  # states of a pull

T = TypeVar("T")
Auth = dict[str, str]  # empty: no login


def pull(
    api: DockerApi, image: str, sources: Sequence[RegistrySource], progress: Callable[[str], object] | None = None
) -> None:
    """Get an image from the first source that has it; RefusedError says what each answered."""
    if "@" in image:  # only the registry itself can give an image such a name
        sources = list(map(_as_secure, sources[-1:]))
    name = parse_image(image)

    def pull_as(remote: str, auth: Auth) -> None:
        try:
            with (
                api.call(PULL_IDLE_TIMEOUT_S) as client,
                contextlib.closing(client.pull(remote, stream=True, decode=True, auth_config=auth)) as lines,
            ):
                _follow(lines if progress is None else reported(lines, progress))
        except EngineError as error:
            if "unexpected media type" in str(error):  # asked for an id, containerd stores the config as an image
                with contextlib.suppress(EngineError):
                    _untag(api, remote)
            raise
        if "@" not in image:
            _tag(api, remote, image)
        if remote != name.at(name.registry):
            _untag(api, remote)

    _ask_in_turn(api, image, sources, pull_as)


def resolve(api: DockerApi, image: str, sources: Sequence[RegistrySource]) -> str:
    """The digest of an image at the first source that has it; RefusedError says what each answered."""
    return describe(api, image, sources).digest


def describe(api: DockerApi, image: str, sources: Sequence[RegistrySource]) -> ResolveImageResponse:
    """The digest that `resolve` returns, with the platforms that the image is made for."""

    def describe_as(remote: str, auth: Auth) -> ResolveImageResponse:
        with api.call(SHORT_TIMEOUT_S) as client:
            found = client.inspect_distribution(remote, auth_config=auth)
        listed = found.get("Platforms") or ()
        platforms = (Platform(os=entry.get("os"), architecture=entry.get("architecture")) for entry in listed)
        return ResolveImageResponse(digest=found["Descriptor"]["digest"], platforms=known_platforms(platforms))

    return _ask_in_turn(api, image, sources, describe_as)


def push(api: DockerApi, local: str, image: str, registry: RegistrySource) -> None:
    """Send the image that the node calls `local` to the registry, as `image`."""

    def push_as(remote: str, auth: Auth) -> None:
        _tag(api, local, remote)
        try:
            with (
                api.call(PULL_IDLE_TIMEOUT_S) as client,
                contextlib.closing(client.push(remote, stream=True, decode=True, auth_config=auth)) as lines,
            ):
                _follow(lines)
        finally:
            if registry.insecure:
                _untag(api, remote)

    _ask_in_turn(api, image, [registry], push_as, may_use_node_login=False)


def _ask_in_turn(
    api: DockerApi,
    image: str,
    sources: Sequence[RegistrySource],
    ask: Callable[[str, Auth], T],
    *,
    may_use_node_login: bool = True,
) -> T:
    """Ask each source, and all of them again if one was busy and no other has helped."""
    for pause_s in _BUSY_PAUSES_S:
        with suppress(RegistryBusyError):
            return _ask_each(api, image, sources, ask, may_use_node_login=may_use_node_login)
        time.sleep(pause_s)
    return _ask_each(api, image, sources, ask, may_use_node_login=may_use_node_login)


def _ask_each(
    api: DockerApi,
    image: str,
    sources: Sequence[RegistrySource],
    ask: Callable[[str, Auth], T],
    *,
    may_use_node_login: bool,
) -> T:
    name, reasons, is_final, is_busy = parse_image(image), [], True, False
    has_downloaded = False
    for source in sources or [RegistrySource(host=name.registry)]:
        with reachable(source) as host:
            auth, login_problem = auth_of(source, host) or {}, ""
            if not auth and may_use_node_login and not source.login_namespace:
                try:
                    auth = node_login(host)
                except RefusedError as error:  # a public image needs none
                    login_problem = f" ({error})"
            try:
                return ask(name.at(host), auth)
            except UnavailableError:
                api.negotiate()  # raises if it is the engine that is silent
                reasons.append(f"{source.host}: it does not answer")
                is_final = False
            except EngineError as error:
                reasons.append(_reason(source, words_of(error, source, host)) + login_problem)
                has_downloaded |= isinstance(error, DownloadFailedError)
                is_final &= _is_final(str(error).lower())
                is_busy |= any(answer.search(str(error).lower()) for answer in (_RATE_LIMIT, _SERVER_ERROR))
    if is_busy:
        raise RegistryBusyError("; ".join(reasons))
    if is_final:
        raise ImageRefusedError("; ".join(reasons))
    raise (DownloadFailedError if has_downloaded else RefusedError)("; ".join(reasons))


def _is_final(text: str) -> bool:
    """Say whether asking again would get the same answer, until someone logs in, pushes or corrects the name."""
    is_about_login = any(words in text for words in _LOGIN_REFUSALS)
    return (is_about_login or bool(_DENIAL.search(text) or _ABSENCE.search(text))) and not _RATE_LIMIT.search(text)


def words_of(error: EngineError, source: RegistrySource, host: str) -> str:
    """What the engine says, without the host that `reachable` gave, and without a login that the registry repeats."""
    text = str(error).replace(host, source.host)
    if source.password:
        for secret in (base64.b64encode(f"{source.username}:{source.password}".encode()).decode(), source.password):
            text = text.replace(secret, "(redacted)")
    return text


def _reason(source: RegistrySource, text: str) -> str:
    if "dial tcp" in text:  # Go's chain of errors would push the remedy out of a table's column
        why = "DNS lookup failed" if "dial tcp: lookup" in text else text.rpartition(": ")[2]
        return f"{source.host} cannot be reached: {why[:_LONGEST_REASON]}"
    if _RATE_LIMIT.search(text.lower()):
        login = "" if source.username else f", run '{_login_command(source)}',"
        mirror = "add a mirror with 'swarm-cli cluster update --registry-mirror-add REGISTRY=MIRROR'"
        return f"{source.host} limits the rate of requests: wait{login} or {mirror} ({text[:_LONGEST_REASON]})"
    is_about_login = any(words in text.lower() for words in _LOGIN_REFUSALS)
    if not is_about_login and not _DENIAL.search(text.lower()):
        return f"{source.host}: {text[:_LONGEST_REASON]}"
    what = f"refuses the login of {source.username}" if source.username else "needs a login, or lacks the image"
    if source.username and "pull access denied" in text:
        what += ", or lacks the image"
    detail = "" if is_about_login else f" ({text[:_LONGEST_REASON]})"
    return f"{source.host} {what}: run '{_login_command(source)}'{detail}"


def _login_command(source: RegistrySource) -> str:
    namespace = f"--namespace {source.login_namespace} " if source.login_namespace else ""
    return f"swarm-cli registry login {namespace}{source.host} -u USER"


def _as_secure(source: RegistrySource) -> RegistrySource:
    secure = RegistrySource()
    secure.CopyFrom(source)
    secure.insecure = False
    return secure


def auth_of(source: RegistrySource, host: str) -> Auth | None:
    """The login as the engine takes it, for the host that `reachable` gave."""
    return (
        {"username": source.username, "password": source.password, "serveraddress": host} if source.username else None
    )


def reported(
    lines: Iterable[dict[str, Any]], progress: Callable[[str], object], clock: Callable[[], float] = time.monotonic
) -> Iterator[dict[str, Any]]:
    """The engine's lines about a pull; `progress` gets their sum from time to time.

    The engine tells a layer's size when it begins to download it, so the total may grow.
    """
    have: dict[str, int] = {}
    sizes: dict[str, int] = {}
    is_done: dict[str, bool] = {}
    reported_at = clock()
    for line in lines:
        yield line
        layer, status, detail = line.get("id", ""), line.get("status"), line.get("progressDetail") or {}
        if status == "Downloading":
            have[layer] = detail.get("current", 0)
            sizes[layer] = max(detail.get("total", 0), have[layer])
        elif status == "Download complete":
            have[layer] = sizes.get(layer, 0)
        elif status in ("Pulling fs layer", "Pull complete"):
            is_done[layer] = status == "Pull complete"
        if sizes and clock() - reported_at >= PROGRESS_INTERVAL_S:
            reported_at = clock()
            amount = f"{sum(have.values()) / 1e6:.0f} of {sum(sizes.values()) / 1e6:.0f} MB"
            each = ((name, have[name], size) for name, size in sizes.items())
            progress(f"{amount} from its registry, {layers_progress(each, sum(is_done.values()), len(is_done))}")


def _follow(lines: Iterable[dict[str, Any]]) -> None:
    """Read a pull or a push to its end. UnavailableError if it stalls: the containerd store then repeats its lines."""
    latest: dict[str, dict[str, Any]] = {}  # by layer
    advanced_at, has_downloaded = time.monotonic(), False
    for line in lines:
        if failure := parse.stream_error(line):
            raise (DownloadFailedError if has_downloaded else RefusedError)(failure)
        has_downloaded |= line.get("status") in _WITH_LAYERS
        layer = line.get("id", "")
        if line != latest.get(layer) or line.get("status") == "Extracting":
            latest[layer], advanced_at = line, time.monotonic()
        elif time.monotonic() - advanced_at > PULL_IDLE_TIMEOUT_S:
            raise UnavailableError("the transfer makes no progress")


def _tag(api: DockerApi, image: str, name: str) -> None:
    with api.call(LONG_TIMEOUT_S) as client:
        client.tag(image, *docker.utils.parse_repository_tag(name))


def _untag(api: DockerApi, name: str) -> None:
    with contextlib.suppress(NotFoundError, RefusedError), api.call(LONG_TIMEOUT_S) as client:
        client.remove_image(name)


@contextlib.contextmanager
def reachable(source: RegistrySource) -> Iterator[str]:
    """The host under which the engine talks to the source meanwhile."""
    if not source.insecure:
        yield source.host
        return

    connections: list[socket.socket] = []

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            connections.append(self.request)
            with contextlib.suppress(OSError):  # the engine reports the closed connection
                _relay(self.request, source.host)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(_POLL_INTERVAL_S,), name="registry", daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
            for connection in connections:
                with contextlib.suppress(OSError):  # it has ended already
                    connection.shutdown(socket.SHUT_RDWR)


def _relay(engine: socket.socket, host: str) -> None:
    engine.settimeout(PULL_IDLE_TIMEOUT_S)
    address = urlsplit(f"//{host}")
    is_tls = engine.recv(1, socket.MSG_PEEK) == b"\x16"
    port = address.port or (443 if is_tls else 80)
    with socket.create_connection((address.hostname, port), SHORT_TIMEOUT_S) as registry:
        ends = {engine.fileno(): (engine, registry), registry.fileno(): (registry, engine)}
        poll = select.poll()
        for number in ends:
            poll.register(number, select.POLLIN)
        while ready := poll.poll(PULL_IDLE_TIMEOUT_S * 1000):
            for sender, receiver in (ends[number] for number, _ in ready):
                if not (data := sender.recv(_PART_SIZE_BYTES)):
                    return
                receiver.sendall(data)
