"""Docker's API over TCP, for users with a certificate of the cluster."""

import asyncio
import contextlib
import socket
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import lru_cache, partial

import structlog
from swarm_api.objects_pb2 import Cluster

from swarm_manager.ca.rotation import trusted
from swarm_manager.ca.web_certificate import server_context
from swarm_manager.errors import DeniedError
from swarm_manager.http.docker.endpoint import DockerEndpoint
from swarm_manager.http.docker.tls_stream import TlsStream
from swarm_manager.http.gateway.port import follow_port, listen_when_free, own_addresses
from swarm_manager.http.gateway.proxies import peer_address
from swarm_manager.http.gateway.tls import own_certificate
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.peer_address import source_of
from swarm_manager.store.interface import Store

MAX_CONNECTIONS = 1024
MAX_CONNECTIONS_OF_SOURCE = 256  # compose holds one or two for each container
_HANDSHAKE_S = 10.0
_KEEPALIVE = {socket.TCP_KEEPIDLE: 30, socket.TCP_KEEPINTVL: 10, socket.TCP_KEEPCNT: 3}
_log = structlog.get_logger("docker")


class DockerPort:
    """The port of one manager."""

    def __init__(
        self,
        store: Store,
        cluster: Callable[[], Cluster | None],
        endpoint: DockerEndpoint,
        holder_of: Callable[[bytes, str], Awaitable[Caller]],
        *,
        listen_host: str,
        advertised_host: str,
    ) -> None:
        """`holder_of` identifies a caller by certificate and address."""
        self._store = store
        self._cluster: Callable[[], Cluster] = lambda: cluster() or Cluster()
        self._endpoint = endpoint
        self._holder_of = holder_of
        self._host = listen_host
        self._addresses = own_addresses(advertised_host, listen_host)
        self._count_of: Counter[str] = Counter()  # connections by source

    async def run(self) -> None:
        """Follow the cluster's setting until cancelled."""
        await follow_port(self._store, lambda: self._cluster().spec.docker_port, self._serve)

    async def _serve(self, port: int) -> None:
        def report(reason: str) -> None:
            _log.warning("the port of Docker's API cannot be opened; retrying", port=port, why=reason)

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            group.create_task(self._serve_connection(reader, writer))

        async with asyncio.TaskGroup() as group:
            listener = await listen_when_free(self._host, port, report)
            with contextlib.closing(await asyncio.start_server(accept, sock=listener)):
                _log.info("the port of Docker's API is open", port=port)
                await asyncio.Future()

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            if (peer := writer.get_extra_info("peername")) is None:
                return
            address = peer_address(*peer[:2])
            source = source_of(address)
            if self._count_of.total() >= MAX_CONNECTIONS or self._count_of[source] >= MAX_CONNECTIONS_OF_SOURCE:
                return
            self._count_of[source] += 1
            try:
                _tune(writer.get_extra_info("socket"))
                await self._talk(TlsStream(reader, writer, self._tls()), address)
            except OSError as error:
                _log.debug("a connection broke", why=str(error))
            except Exception:  # noqa: BLE001 - a manager works without this port
                _log.exception("a connection cannot be served")
            finally:
                self._count_of -= Counter([source])

    async def _talk(self, stream: TlsStream, address: str) -> None:
        async with asyncio.timeout(_HANDSHAKE_S):
            identify = partial(self._user, await stream.handshake(), address)
        async with contextlib.aclosing(self._endpoint.relay(stream.chunks(), identify)) as output:
            async for data in output:
                await stream.write(data)
        await stream.finish()

    async def _user(self, certificate_pem: bytes, address: str) -> Caller:
        try:
            holder = await self._holder_of(certificate_pem, address)
        except DeniedError as error:
            return Caller("", "", address=address, refused=error)  # the door refuses it, and tells the audit log
        if not holder.is_person:
            raise DeniedError("This port is for users, and the certificate is a node's; use that of a context")
        return holder

    def _tls(self) -> ssl.SSLContext:
        cluster = self._cluster()
        return _context(own_certificate(cluster, self._store.raft.node_id, self._addresses), trusted(cluster.root_ca))


@lru_cache(maxsize=1)
def _context(own_pem: bytes, ca_pem: bytes) -> ssl.SSLContext:
    context = server_context(own_pem)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=ca_pem.decode())
    return context


def _tune(connection: socket.socket) -> None:
    """Send keystrokes at once, and notice a client that vanishes during a silent stream."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE.items():
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
