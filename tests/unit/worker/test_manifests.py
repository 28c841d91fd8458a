"""A node learns from a registry's manifests which ids a digest stands for, and keeps the login from other hosts."""

import base64
import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from swarm_api.images.image_names import digest_of, pinned_name
from swarm_api.images_pb2 import ImageNames
from swarm_api.node_images_pb2 import ConfirmImageRequest
from swarm_api.types_pb2 import Platform, RegistrySource
from swarm_worker.config import Config
from swarm_worker.images import confirmed_ids, manifests
from swarm_worker.images.registry_copies import RegistryCopies
from swarm_worker.node.images import Images
from swarm_worker.tasks.runtime import RefusedError, RegistryBusyError

from tests.unit.worker.image_engine import MemoryEngine, service_of

MACHINE = Platform(os="linux", architecture="x86_64")
BASIC = f"Basic {base64.b64encode(b'ann:hush').decode()}"
IDS = {name: digest_of(name.encode()) for name in ("386", "amd64", "arm64", "unknown")}
BODIES = {name: json.dumps({"config": {"digest": image_id}}).encode() for name, image_id in IDS.items()}
ENTRIES = [{"digest": digest_of(BODIES[name]), "platform": {"os": "linux", "architecture": name}} for name in IDS]
INDEX = json.dumps({"manifests": ENTRIES}).encode()


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def handle(self):
        if isinstance(self.request, ssl.SSLSocket) or self.rfile.peek(1)[:1] != b"\x16":
            super().handle()

    def do_GET(self):
        self.server.seen.append((self.path, self.headers.get("Authorization")))
        status, headers, body = self.server.answer(*self.server.seen[-1])
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Registry(HTTPServer):
    """A registry and token service on loopback."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.bodies = {digest_of(body): body for body in (INDEX, *BODIES.values())}
        self.seen, self.challenge, self.redirect = [], "", ""

    def answer(self, path, authorization):
        if path.startswith("/token"):
            return (200, {}, b'{"token": "t"}') if authorization == BASIC else (401, {}, b"")
        if self.challenge and authorization != ("Bearer t" if "Bearer" in self.challenge else BASIC):
            return 401, {"WWW-Authenticate": self.challenge}, b""
        if self.redirect:
            return 307, {"Location": self.redirect + path}, b""
        body = self.bodies.get(path.rpartition("/")[2])
        return (200, {}, body) if body else (404, {}, b"")

    def source(self, **fields):
        return RegistrySource(**{"host": self.host, "username": "ann", "password": "hush", **fields})


@pytest.fixture
def serve(tmp_path, monkeypatch):
    key, certificate, servers = tmp_path / "key", tmp_path / "ca.crt", []
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=registry -addext"
    files = ["-keyout", key, "-out", certificate]
    subprocess.run([*request.split(), "subjectAltName=IP:127.0.0.1", *files], check=True, capture_output=True)
    monkeypatch.setattr(manifests, "CERTIFICATES", tmp_path)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    (tmp_path / "config.json").write_text("{}")

    def start(tls=True, is_trusted=True):
        servers.append(server := Registry())
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, key)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        if is_trusted:
            (tmp_path / server.host).mkdir()
            (tmp_path / server.host / "ca.crt").symlink_to(certificate)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        return server

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


def name_of(body):
    return pinned_name("registry.example/team/web", digest_of(body))


def read(*sources, body=INDEX, machine=MACHINE):
    return manifests.read_ids(name_of(body), sources, machine)


@pytest.mark.parametrize("challenge", ["", 'Basic realm="x"', 'Bearer realm="https://{}/token",service="a,b"'])
@pytest.mark.parametrize(("body", "gets"), [(INDEX, 2), (BODIES["amd64"], 1)], ids=["index", "manifest"])
def test_only_the_manifest_of_the_platform_is_read(serve, challenge, body, gets):
    registry = serve()
    registry.challenge = challenge.format(registry.host)
    assert read(registry.source(), body=body) == [IDS["amd64"]]
    assert sum(path.startswith("/v2/team/web/manifests/") for path, _ in registry.seen) == gets + bool(challenge)
    tokens = [path for path, _ in registry.seen if path.startswith("/token")]
    assert tokens == ["/token?service=a%2Cb&scope=repository%3Ateam%2Fweb%3Apull"] * ("Bearer" in challenge)


def test_an_index_without_the_platform_has_no_id(serve):
    assert read(serve().source(), machine=Platform(os="linux", architecture="s390x")) == []


def test_the_login_of_the_node_counts_if_the_cluster_has_none(serve, tmp_path):
    registry = serve()
    registry.challenge = "Basic"
    with pytest.raises(RefusedError, match="status 401"):
        read(registry.source(username=""))
    (tmp_path / "config.json").write_text(json.dumps({"auths": {registry.host: {"auth": BASIC.split()[1]}}}))
    assert read(registry.source(username="")) == [IDS["amd64"]]
    with pytest.raises(RefusedError, match="status 401"):
        read(RegistrySource(host=registry.host, login_namespace="previews"))


@pytest.mark.parametrize("forged", [INDEX, BODIES["amd64"]], ids=["index", "manifest"])
def test_a_wrong_answer_of_a_mirror_is_passed_over(serve, forged):
    mirror, registry = serve(), serve()
    mirror.bodies[digest_of(forged)] = BODIES["arm64"]
    with pytest.raises(RefusedError, match="does not match"):
        read(mirror.source())
    assert read(mirror.source(), registry.source()) == [IDS["amd64"]]


@pytest.mark.parametrize("body", [b"[]", b"no", b'{"manifests": [1]}', b'{"config": {"digest": "../x"}}'])
def test_what_is_no_manifest_is_refused(serve, body):
    registry = serve()
    registry.bodies[digest_of(body)] = body
    with pytest.raises(RefusedError):
        read(registry.source(), body=body)


@pytest.mark.parametrize(("limit", "words"), [("MAX_BODY_BYTES", "is too long"), ("_SOURCE_TIMEOUT_S", "takes too")])
def test_size_and_time_are_limited(serve, monkeypatch, limit, words):
    monkeypatch.setattr(manifests, limit, -1)
    with pytest.raises(RefusedError, match=words):
        read(serve().source())


@pytest.mark.parametrize("tls", [True, False])
def test_only_an_insecure_registry_may_lack_a_known_certificate(serve, tls):
    registry = serve(tls=tls, is_trusted=False)
    with pytest.raises(RefusedError):
        read(registry.source())
    assert not registry.seen
    assert read(registry.source(insecure=True)) == [IDS["amd64"]]


def test_a_plain_token_service_gets_the_login_only_of_an_insecure_registry(serve):
    registry, tokens = serve(), serve(tls=False)
    registry.challenge = f'Bearer realm="http://{tokens.host}/token"'
    with pytest.raises(RefusedError, match="without HTTPS"):
        read(registry.source())
    assert not tokens.seen
    assert read(registry.source(insecure=True)) == [IDS["amd64"]]


def test_no_login_follows_a_redirect_to_another_host(serve):
    registry, other = serve(), serve()
    registry.challenge, registry.redirect = "Basic", f"https://{other.host}"
    assert read(registry.source()) == [IDS["amd64"]]
    registry.challenge, other.challenge = "", f'Bearer realm="https://{other.host}/token"'
    with pytest.raises(RefusedError, match="status 401"):
        read(registry.source())
    assert {authorization for _, authorization in other.seen} == {None}


async def test_ids_are_remembered_over_a_restart_until_no_service_needs_them(serve, tmp_path):
    class Node(Images):
        async def _ask_about(self, names):
            return ImageNames(needed=needed)

    registry, config = serve(), Config(state_dir=tmp_path)
    request = ConfirmImageRequest(name=name_of(INDEX), registry={"sources": [registry.source()]}, platform=MACHINE)
    service = service_of(MemoryEngine(), config.images_dir)
    for needed in ([request.name], []):
        node = Node(config, None, None, None)
        node._copies = RegistryCopies(service, None, None)
        assert (await node._copies.ConfirmImage(request)).ids == [IDS["amd64"]]
        await node._forget_confirmations()
        recalled = await RegistryCopies(service, None, None).ConfirmImage(ConfirmImageRequest(name=request.name))
        assert recalled.is_known == bool(needed)
    assert len(registry.seen) == 2


@pytest.mark.parametrize(("status", "may_pass"), [(429, True), (503, True), (401, False), (404, False)])
async def test_only_a_failure_that_may_pass_ends_the_call(serve, tmp_path, status, may_pass):
    registry = serve()
    registry.answer = lambda *_: (status, {}, b"")
    copies = RegistryCopies(service_of(MemoryEngine(), tmp_path / "images"), None, None)
    request = ConfirmImageRequest(name=name_of(INDEX), registry={"sources": [registry.source()]}, platform=MACHINE)
    if may_pass:
        with pytest.raises(RegistryBusyError):
            await copies.ConfirmImage(request)
    else:
        assert f"status {status}" in (await copies.ConfirmImage(request)).refusal


async def test_ids_that_another_manager_has_read_are_remembered(tmp_path):
    copies = RegistryCopies(service_of(MemoryEngine(), tmp_path / "images"), None, None)
    await copies.ConfirmImage(ConfirmImageRequest(name=name_of(INDEX), ids=[IDS["amd64"]]))
    assert (await copies.ConfirmImage(ConfirmImageRequest(name=name_of(INDEX)))).ids == [IDS["amd64"]]


def test_only_the_latest_names_are_remembered(tmp_path, monkeypatch):
    monkeypatch.setattr(confirmed_ids, "MAX_NAMES", 2)
    confirmed = confirmed_ids.ConfirmedIds(tmp_path / "ids")
    for name in "abc":
        confirmed.add(name, [])
    assert confirmed.names() == ["b", "c"]
