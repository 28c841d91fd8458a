"""Opens, moves and closes the web page's port as the cluster's settings say."""

import asyncio
import contextlib
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path

import structlog
from swarm_api.addresses import is_ip, is_ipv6, join_address
from swarm_api.kinds import CLUSTER
from swarm_api.objects_pb2 import Cluster
from swarm_api.spec.web import web_port
from swarm_api.specs_pb2 import WebConfig

from swarm_manager.core.routes.web_page import web_config
from swarm_manager.http.gateway.connections import Connections, HttpServer
from swarm_manager.http.gateway.tls import current_context
from swarm_manager.pace import until_next
from swarm_manager.store.interface import Store

_RETRY_S = 1.0
_ALL_INTERFACES = ("0.0.0.0", "::")  # noqa: S104 - only compared
_log = structlog.get_logger("web")


class WebPort:
    """The HTTPS port of one manager."""

    def __init__(
        self,
        store: Store,
        cluster: Callable[[], Cluster | None],
        make_server: Callable[[], Awaitable[HttpServer]],
        *,
        listen_host: str,
        advertised_host: str,
        problem_file: Path,
    ) -> None:
        """`cluster` returns the latest one, also while the store still applies its log after a start."""
        self._store = store
        self._cluster = cluster
        self._host = listen_host
        self._addresses = own_addresses(advertised_host, listen_host)
        self._problem_file = problem_file
        self._connections = Connections(self.config, self._tls, make_server)

    def config(self) -> WebConfig:
        """Return the current settings."""
        return web_config(self._cluster() or Cluster())

    async def run(self) -> None:
        """Follow the settings until cancelled."""
        self._report("")  # a manager that was killed may have left a problem
        await follow_port(self._store, lambda: web_port(self.config()), self._serve)

    async def _serve(self, port: int) -> None:
        with await self._listen(port) as listener:
            listener.setblocking(False)
            _log.info("the web page's port is open", address=join_address(self._host, port))
            await self._connections.accept(listener)

    async def _listen(self, port: int) -> socket.socket:
        """Wait until the port can be opened: a manager works without its web page."""

        def report(reason: str) -> None:
            _log.warning("the web page's port cannot be opened; retrying", port=port, why=reason)
            self._report(
                f"Its manager cannot open port {port} for the web page ({reason}): free the port, or choose "
                "another with 'swarm-cli cluster update --web-port PORT'."
            )

        try:
            return await listen_when_free(self._host, port, report)
        finally:
            self._report("")

    def _report(self, problem: str) -> None:
        """Leave a sentence for the node's daemon, which reports it among the node's problems."""
        with contextlib.suppress(OSError):
            if problem:
                self._problem_file.write_text(problem)
            else:
                self._problem_file.unlink()

    def _tls(self) -> ssl.SSLContext:
        cluster = self._cluster()
        assert cluster is not None  # its settings have opened the port
        return current_context(self._store.snapshot, cluster, self._store.raft.node_id, self._addresses)


def own_addresses(*hosts: str) -> set[str]:
    """Return the hosts that a certificate can name as IP addresses."""
    return set(filter(is_ip, hosts)).difference(_ALL_INTERFACES)


async def follow_port(
    store: Store, wanted: Callable[[], int], serve: Callable[[int], Coroutine[None, None, None]]
) -> None:
    """Serve on the port that the cluster's settings name, and on none while that is 0, until cancelled."""
    while True:
        await _port_changed(store, wanted, 0)
        if port := wanted():
            async with asyncio.TaskGroup() as group:
                serving = group.create_task(serve(port))
                await _port_changed(store, wanted, port)
                serving.cancel()


async def _port_changed(store: Store, wanted: Callable[[], int], port: int) -> None:
    async with store.subscribe(CLUSTER) as changes:
        while wanted() == port:
            await changes.wait()


async def listen_when_free(host: str, port: int, report: Callable[[str], None]) -> socket.socket:
    """Return a listening socket as soon as that is possible. Until then, report each new reason."""
    reported = ""
    while True:
        try:
            return _listening_socket(host, port)
        except OSError as error:
            reason = os.strerror(error.errno or 0).lower()
        if reason != reported:
            reported = reason
            report(reason)
        await asyncio.sleep(until_next(_RETRY_S))


def _listening_socket(host: str, port: int) -> socket.socket:
    if host in _ALL_INTERFACES and socket.has_dualstack_ipv6():  # gRPC, too, takes either for both IP versions
        return socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server((host, port), family=socket.AF_INET6 if is_ipv6(host) else socket.AF_INET)
