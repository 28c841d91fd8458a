"""Which login an engine gets, and what users read when a registry or the engine refuses."""

import base64
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
from swarm_api.types_pb2 import RegistrySource
from swarm_worker.engine import registry
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.containers import _retried_without_network
from swarm_worker.tasks.runtime import RefusedError, UnavailableError

IMAGE = "reg.example/web"


class Engine(HTTPServer):
    """Notes the password of each pull and push, and answers with one line."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.api = DockerApi(f"tcp://127.0.0.1:{self.server_port}")
        self.passwords: list[str | None] = []
        self.line: dict[str, Any] = {}


class Handler(BaseHTTPRequestHandler):
    server: Engine

    def do_GET(self) -> None:
        self.wfile.write(b'HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{"ApiVersion": "1.41"}')

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if login := self.headers["X-Registry-Auth"]:
            self.server.passwords.append(json.loads(base64.urlsafe_b64decode(login)).get("password"))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + json.dumps(self.server.line).encode())


@pytest.fixture
def engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Engine]:
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    (tmp_path / "config.json").write_text("{}")
    with Engine() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def test_a_renewed_login_of_the_node_is_used_but_never_for_a_push(engine: Engine, tmp_path: Path) -> None:
    for login in (b"ann:old", b"ann:new"):
        auths = {"reg.example": {"auth": base64.b64encode(login).decode()}}
        (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))
        registry.pull(engine.api, IMAGE, [])
    registry.pull(engine.api, IMAGE, [RegistrySource(host="reg.example", username="shop", password="cluster")])
    registry.push(engine.api, IMAGE, IMAGE, RegistrySource(host="reg.example"))
    assert engine.passwords == ["old", "new", "cluster", None]


def test_a_preview_does_not_get_the_login_of_the_node(engine: Engine, tmp_path: Path) -> None:
    auths = {"reg.example": {"auth": base64.b64encode(b"ann:node").decode()}}
    (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))
    registry.pull(engine.api, IMAGE, [RegistrySource(host="reg.example", login_namespace="pre")])
    assert engine.passwords == [None]


@pytest.mark.filterwarnings("ignore:docker-credential")
def test_a_missing_credential_helper_matters_only_for_private_images(engine: Engine, tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text('{"credsStore": "absent"}')
    registry.pull(engine.api, IMAGE, [])
    engine.line = {"error": "unauthorized"}
    with pytest.raises(RefusedError, match=r"needs a login.*docker-credential-absent is missing"):
        registry.pull(engine.api, IMAGE, [])


@pytest.mark.parametrize(
    ("said", "has_remedy"),
    [
        ("pull access denied for web, repository does not exist or may require 'docker login'", True),
        ("denied: the token has expired", True),
        ('Head "https://reg.example/v2/web/manifests/1": denied', True),
        ("unexpected status from HEAD request to https://reg.example/v2/web/manifests/1: 403 Forbidden", True),
        ("error parsing HTTP 403 response body", True),
        ("open /var/lib/docker/tmp/1: permission denied", False),
        ("manifest for reg.example/denied:403 not found", False),
    ],
)
def test_a_denial_names_the_command_that_logs_in(engine: Engine, said: str, has_remedy: bool) -> None:
    engine.line = {"error": said}
    with pytest.raises(RefusedError) as raised:
        registry.pull(engine.api, IMAGE, [])
    assert ("swarm-cli registry login reg.example" in str(raised.value)) == has_remedy


def test_a_push_fails_without_the_deprecated_field(engine: Engine) -> None:
    engine.line = {"errorDetail": {"message": "blob upload invalid"}}
    with pytest.raises(RefusedError, match="blob upload invalid"):
        registry.push(engine.api, IMAGE, IMAGE, RegistrySource(host="reg.example"))


@pytest.mark.parametrize("what", ["network", "network namespace"])
def test_a_task_whose_partner_has_just_ended_is_deferred(what: str) -> None:
    with pytest.raises(UnavailableError), _retried_without_network():
        raise RefusedError(f"cannot join {what} of a non running container: 4f2a")
