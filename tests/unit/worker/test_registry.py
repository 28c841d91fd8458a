"""What a worker does around its engine's requests to registries."""

import base64
import contextlib
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, cast

import pytest
from swarm_api.types_pb2 import RegistrySource
from swarm_worker.engine import registry
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.registry import reported
from swarm_worker.tasks.runtime import DownloadFailedError, RefusedError


class EchoedEngine:
    """An engine whose registry repeats the login in its error."""

    @contextmanager
    def call(self, _timeout_s: float) -> Iterator["EchoedEngine"]:
        yield self

    def inspect_distribution(self, _image: str, auth_config: dict[str, str]) -> None:
        basic = base64.b64encode("{username}:{password}".format_map(auth_config).encode()).decode()
        raise RefusedError(f"bad request: Basic {basic} ({auth_config['password']})")


def test_an_error_never_repeats_the_password() -> None:
    source = RegistrySource(host="reg.example", username="ann", password="hush")
    with pytest.raises(RefusedError) as raised:
        registry.resolve(cast("Any", EchoedEngine()), "reg.example/web", [source])
    assert str(raised.value) == "reg.example: bad request: Basic (redacted) ((redacted))"


@pytest.mark.parametrize(
    ("said", "reason"),
    [
        ("dial tcp: lookup reg.example on 10.0.0.1:53: no such host", "DNS lookup failed"),
        ("dial tcp 10.0.0.9:443: connect: connection refused", "connection refused"),
        ("dial tcp: lookup reg.example on [::1]:53: read udp [::1]:4->[::1]:53: i/o timeout", "DNS lookup failed"),
    ],
)
def test_a_registry_out_of_reach_takes_few_words(said: str, reason: str) -> None:
    class Unreachable(EchoedEngine):
        def inspect_distribution(self, _image: str, auth_config: dict[str, str]) -> None:
            raise RefusedError(f'Get "https://reg.example/v2/": {said}')

    with pytest.raises(RefusedError, match=f"^reg.example cannot be reached: {reason}$"):
        registry.resolve(cast("Any", Unreachable()), "reg.example/web", [])


@pytest.mark.parametrize(
    ("said", "username", "remedies"),
    [
        ("toomanyrequests: No pulls are left.", "", ["registry login", "--registry-mirror-add"]),
        ("unexpected status from HEAD request: 429 Too Many Requests", "ann", ["--registry-mirror-add"]),
        ("manifest for reg.example/web:429 not found", "", []),
    ],
)
def test_a_rate_limit_has_a_remedy(said: str, username: str, remedies: list[str]) -> None:
    class Limited(EchoedEngine):
        def inspect_distribution(self, _image: str, auth_config: dict[str, str]) -> None:
            raise RefusedError(said)

    source = RegistrySource(host="reg.example", username=username)
    with pytest.raises(RefusedError, match=said) as raised:
        registry.resolve(cast("Any", Limited()), "reg.example/web", [source])
    assert [words for words in ("registry login", "--registry-mirror-add") if words in str(raised.value)] == remedies


@pytest.mark.parametrize("said", ["toomanyrequests: No pulls are left.", "no basic auth credentials"])
def test_the_advice_to_log_in_names_the_namespace_that_counts(said: str) -> None:
    class Refusing(EchoedEngine):
        def inspect_distribution(self, _image: str, auth_config: dict[str, str]) -> None:
            raise RefusedError(said)

    source = RegistrySource(host="reg.example", login_namespace="pre")
    with pytest.raises(RefusedError, match=r"swarm-cli registry login --namespace pre reg\.example -u USER"):
        registry.resolve(cast("Any", Refusing()), "reg.example/web", [source])


@pytest.mark.parametrize("line", ["none", "one", "the same again and again"])
def test_a_pull_that_stalls_is_given_up(line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    class Engine(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b'HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{"ApiVersion": "1.41"}')

        def do_POST(self) -> None:
            if line != "none":
                self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n")
            with contextlib.suppress(OSError):  # until the worker hangs up
                while line == "the same again and again":
                    self.wfile.write(b"2\r\n{}\r\n")
                self.rfile.read()

    monkeypatch.setattr(registry, "PULL_IDLE_TIMEOUT_S", 0.05)
    with HTTPServer(("127.0.0.1", 0), Engine) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        with pytest.raises(RefusedError, match="example: it does not answer"):
            registry.pull(DockerApi(f"tcp://127.0.0.1:{server.server_port}"), "reg.example/web", [])
        server.shutdown()


@pytest.mark.parametrize(("status", "has_downloaded"), [("Pulling fs layer", False), ("Download complete", True)])
def test_a_failed_pull_says_whether_layers_had_come(status: str, has_downloaded: bool) -> None:
    class Failing(EchoedEngine):
        def pull(self, *_: object, **__: object) -> Iterator[dict[str, str]]:
            yield {"id": "layer", "status": status}
            yield {"error": "failed to register layer"}

    with pytest.raises(RefusedError, match="failed to register layer") as raised:
        registry.pull(cast("Any", Failing()), "reg.example/web", [])
    assert isinstance(raised.value, DownloadFailedError) == has_downloaded


def test_a_relay_leads_only_to_its_registry_and_only_meanwhile() -> None:
    request = b"CONNECT 127.0.0.1:22 HTTP/1.1\r\nHost: 127.0.0.1:22\r\n\r\n"
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(30)
        with registry.reachable(RegistrySource(host=f"127.0.0.1:{server.getsockname()[1]}", insecure=True)) as relay:
            host, _, port = relay.partition(":")
            client = socket.create_connection((host, int(port)), 10)
            client.sendall(request)
            accepted = server.accept()[0]
            assert (host, accepted.recv(999)) == ("127.0.0.1", request)
        with client, accepted:
            assert client.recv(1) == b""
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((host, int(port)))


def test_the_progress_of_a_pull_is_the_sum_of_its_layers_at_most_once_a_second() -> None:
    def downloading(layer: str, current_mb: int, total_mb: int) -> dict[str, Any]:
        detail = {"current": current_mb * 10**6, "total": total_mb * 10**6}
        return {"id": layer, "status": "Downloading", "progressDetail": detail}

    lines_at = [
        (0.0, {"id": "1", "status": "Pulling from web"}),
        (0.1, {"id": "a", "status": "Pulling fs layer", "progressDetail": {}}),
        (0.1, {"id": "b", "status": "Pulling fs layer"}),
        (0.5, downloading("a", 4, 100)),
        (1.0, downloading("b", 30, 200)),
        (1.5, {"id": "a", "status": "Download complete"}),
        (2.0, {"id": "a", "status": "Pull complete"}),
    ]
    now_s, texts = [0.0], list[str]()

    def lines() -> Iterator[dict[str, Any]]:
        for now_s[0], line in lines_at:
            yield line

    assert list(reported(lines(), texts.append, lambda: now_s[0])) == [line for _, line in lines_at]
    assert texts == [
        "34 of 300 MB from its registry, 0 of 2 layers done (a 4%, b 15%)",
        "130 of 300 MB from its registry, 1 of 2 layers done (b 15%)",
    ]
