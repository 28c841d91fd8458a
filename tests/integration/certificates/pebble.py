"""Pebble and its name server on loopback, behind a front that records requests and can answer in Pebble's place."""

import asyncio
import base64
import contextlib
import json
import os
import socket
import ssl
import subprocess
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import aiohttp
from aiohttp import web
from swarm_manager.ca.route_certificates import create_route_ca, issue
from swarm_manager.ca.web_certificate import server_context

from tests.ports import free_port

LOOPBACK = "127.0.0.1"
EAB_KID, EAB_KEY = "team", base64.urlsafe_b64encode(b"k" * 32).decode().rstrip("=")
_FRAMING = ("Transfer-Encoding", "Content-Length")
Fault = Callable[[], Awaitable[web.Response | None]]


async def until(condition: Callable[[], object]) -> None:
    """Wait until the condition holds."""
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 - no event announces these states
            await asyncio.sleep(0.02)


async def serve(
    stack: contextlib.AsyncExitStack,
    handler: Callable,
    address: str = LOOPBACK,
    port: int = 0,
    tls: ssl.SSLContext | None = None,
) -> int:
    """Serve HTTP until the stack closes, and return the port."""
    runner = web.ServerRunner(web.Server(handler, handler_cancellation=True), shutdown_timeout=0.1)
    await runner.setup()
    stack.push_async_callback(runner.cleanup)
    await web.TCPSite(runner, address, port, ssl_context=tls).start()
    return runner.addresses[0][1]


class Pebble:
    """A CA that requires an external account binding, and refuses a fifth of all nonces."""

    def __init__(self, folder: Path, stack: contextlib.AsyncExitStack) -> None:
        self._folder, self._stack, self._port = folder, stack, free_port()
        self._root = create_route_ca(time.time())
        self.root_pem = self._root.chain_pem.decode()
        self.dns_control_port = free_port()
        self.directory = ""
        self.granted: list[tuple[str, dict]] = []  # the first part of each request's path, and its payload
        self.faults: dict[str, Fault] = {}  # by that part; each strikes once, before Pebble gets the request
        self.rewrites: dict[str, Callable[[web.Response], web.Response]] = {}  # by that part; of each good answer

    async def start(self, program: str, http_port: int) -> None:
        key, pem = issue(self._root, LOOPBACK, time.time()), self._folder / "tls.pem"
        pem.write_bytes(key.chain_pem + key.key_pem)
        settings = {
            "listenAddress": f"{LOOPBACK}:{self._port}",
            "certificate": str(pem),
            "privateKey": str(pem),
            "httpPort": http_port,
            "externalAccountBindingRequired": True,
            "externalAccountMACKeys": {EAB_KID: EAB_KEY},
        }
        (self._folder / "pebble.json").write_text(json.dumps({"pebble": settings}))
        dns, unused = f"{LOOPBACK}:{free_port()}", ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="]
        self._spawn("pebble-challtestsrv", *unused, f"-dns01={dns}", f"-management={LOOPBACK}:{self.dns_control_port}")
        self._spawn(program, "-config", "pebble.json", "-dnsserver", dns)
        await until(lambda: _listens(self._port) and _listens(self.dns_control_port))
        connector = aiohttp.TCPConnector(ssl=ssl.create_default_context(cadata=self.root_pem))
        self._client = await self._stack.enter_async_context(aiohttp.ClientSession(connector=connector))
        port = await serve(self._stack, self._forward, tls=server_context(pem.read_bytes()))
        self.directory = f"https://{LOOPBACK}:{port}/dir"

    def payloads(self, step: str) -> list[dict]:
        return [payload for name, payload in self.granted if name == step]

    def _spawn(self, *command: str) -> None:
        settings = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "20", "PEBBLE_AUTHZREUSE": "0"}
        process = subprocess.Popen(command, cwd=self._folder, env={"PATH": os.environ["PATH"], **settings})
        self._stack.enter_context(process)
        self._stack.callback(process.kill)

    async def _forward(self, request: web.BaseRequest) -> web.Response:
        step = "renewalInfo" if "renewalInfo" in request.path else request.path.split("/")[1]
        body, fault = await request.read(), self.faults.pop(step, None)
        if fault is not None and (instead := await fault()) is not None:
            return instead
        url = f"https://{LOOPBACK}:{self._port}{request.path}"
        async with self._client.request(request.method, url, data=body or None, headers=request.headers) as answer:
            if answer.ok:
                payload = base64.urlsafe_b64decode(json.loads(body)["payload"] + "==") if body else b""
                self.granted.append((step, json.loads(payload or b"{}")))
            headers = [(name, value) for name, value in answer.headers.items() if name not in _FRAMING]
            response = web.Response(status=answer.status, headers=headers, body=await answer.read())
        return self.rewrites[step](response) if answer.ok and step in self.rewrites else response


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0
