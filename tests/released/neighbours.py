"""The servers that the sample's manager calls, on its host's loopback: python -m tests.released.neighbours PEM_FILE

The identity provider logs everyone in as carol. The receiver of alerts prints the path of each request.
"""

import asyncio
import sys
import tempfile
from pathlib import Path

from aiohttp import BasicAuth, web
from yarl import URL

from tests.identity_provider import CLIENT_ID, FakeProvider

PROVIDER_PORT, RECEIVER_PORT = 9443, 9080
CLIENT_SECRET = "only-for-tests"


class _Provider(FakeProvider):
    async def _answer(self, request: web.BaseRequest) -> web.Response:
        if request.path == "/authorization":
            query = request.query
            self.claims = {"sub": "17", "preferred_username": "carol", "groups": ["ops"], "nonce": query["nonce"]}
            raise web.HTTPFound(URL(query["redirect_uri"]).with_query(code="any", state=query["state"]))
        has_secret = request.headers.get("Authorization") == BasicAuth(CLIENT_ID, CLIENT_SECRET).encode()
        if request.path == "/token" and not has_secret:
            raise web.HTTPUnauthorized
        return await super()._answer(request)


async def _receive(request: web.BaseRequest) -> web.Response:
    print(request.path, flush=True)
    return web.Response()


async def _serve(certificate_file: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        provider = _Provider(Path(folder))
    provider.certificate_file = certificate_file  # the one that the recorded cluster trusts
    await provider.start(PROVIDER_PORT)
    receiver = web.ServerRunner(web.Server(_receive))
    await receiver.setup()
    await web.TCPSite(receiver, "127.0.0.1", RECEIVER_PORT).start()
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_serve(Path(sys.argv[1])))
