"""An identity provider on loopback, whose answers a test can spoil."""

import asyncio
import ssl
import time
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from joserfc import jwt
from joserfc.jwk import ECKey
from swarm_api.spec.oidc import DISCOVERY_PATH

CLIENT_ID = "raftswarm"


def write_certificate(file: Path, address: str) -> str:
    """Write a self-signed certificate for an IP address, with its key. Return the certificate."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name, day = x509.Name.from_rfc4514_string("CN=provider"), timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), critical=False)
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
    file.write_bytes(certificate + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return certificate.decode()


class FakeProvider:
    """Answers any code with an ID token that has `claims`."""

    def __init__(self, folder: Path) -> None:
        self.certificate_file = folder / "provider.pem"
        self.ca_pem = write_certificate(self.certificate_file, "127.0.0.1")
        self.key = ECKey.generate_key("P-256")
        self.issuer = ""
        self.claims: dict[str, Any] = {}
        self.added: dict[str, dict[str, Any]] = {}  #: to the answer, by path
        self.replaced: dict[str, tuple[int, str]] = {}  #: status and body, by path
        self.hangs = False
        self.token_request: dict[str, Any] = {}

    async def start(self, port: int = 0) -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.certificate_file)
        self._runner = web.ServerRunner(web.Server(self._answer, handler_cancellation=True), shutdown_timeout=0.1)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", port, ssl_context=tls).start()
        self.issuer = f"https://127.0.0.1:{self._runner.addresses[0][1]}"

    async def stop(self) -> None:
        await self._runner.cleanup()

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        if self.hangs:
            await asyncio.Event().wait()
        if request.path == "/token":
            self.token_request = {**await request.post(), "authorization": request.headers.get("Authorization")}
        if request.path in self.replaced:
            status, body = self.replaced[request.path]
            return web.Response(status=status, text=body)
        return web.json_response(self._documents()[request.path] | self.added.get(request.path, {}))

    def _documents(self) -> dict[str, dict[str, Any]]:
        endpoints = {f"{name}_endpoint": f"{self.issuer}/{name}" for name in ("authorization", "token", "userinfo")}
        claims = {"iss": self.issuer, "aud": CLIENT_ID, "exp": time.time() + 600} | self.claims
        return {
            DISCOVERY_PATH: {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys", **endpoints},
            "/keys": {"keys": [{"kty": "of the future"}, self.key.as_dict(private=False)]},
            "/token": {"id_token": jwt.encode({"alg": "ES256"}, claims, self.key), "access_token": "access"},
            "/userinfo": {"sub": claims.get("sub")},
        }
