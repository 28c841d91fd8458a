"""Connections to ports of tasks, from inside their network namespaces.

So a task is reached on every port, published or not, and also where its process listens on localhost only.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial

from swarm_api.containers_pb2 import ForwardRequest, ForwardResponse
from swarm_api.streams.payloads import CHUNK_BYTES, carrying

from swarm_worker.core.record import TaskRecord
from swarm_worker.net.families import family_of
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.rpc.namespaces import in_network_of
from swarm_worker.tasks.runtime import RefusedError, UnavailableError

_CONNECT_TIMEOUT_S = 5.0


class PortRpcs(ContainerRpcs):
    """Forward."""

    async def Forward(self, requests: AsyncIterator[ForwardRequest]) -> AsyncGenerator[ForwardResponse | bytes, None]:
        """A connection to a port of a task."""
        start = (await anext(requests)).start
        record = self._record(start.task_id)
        pid = await self._pid(start.task_id)
        if any(attachment.target == "none" for attachment in record.task.spec.networks):
            raise RefusedError("The task has no network (none), so nothing can connect to it.")
        connection = await _connected(pid, _addresses(record), start.port)
        sending = asyncio.create_task(_send(requests, connection))
        try:
            yield ForwardResponse()
            while data := await asyncio.get_running_loop().sock_recv(connection, CHUNK_BYTES):
                yield carrying(ForwardResponse.DATA_FIELD_NUMBER, data)
        except ConnectionError as error:
            raise UnavailableError(f"The task closed the connection to its port {start.port}.") from error
        finally:
            sending.add_done_callback(lambda _: connection.close())  # when the event loop no longer watches it
            sending.cancel()


def _addresses(record: TaskRecord) -> list[str]:
    """Where the task's process may listen: most do on all addresses."""
    own = [joined.address.partition("/")[0] for joined in record.task.networks if joined.address]
    return ["127.0.0.1", *own, "::1"]


async def _connected(pid: int, addresses: list[str], port: int) -> socket.socket:
    """A connection to the first address that accepts one, in the network namespace of this process."""
    loop = asyncio.get_running_loop()
    problem = "nothing listens there"
    for address in addresses:
        family = family_of(address).socket_family
        try:
            connection = await in_network_of(pid, partial(socket.socket, family))
        except OSError:  # a kernel without IPv6
            continue
        connection.setblocking(False)
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                await loop.sock_connect(connection, (address, port))
        except (OSError, TimeoutError) as error:
            connection.close()
            if isinstance(error, TimeoutError):
                problem = f"{address} does not answer"
            continue
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection  # not as a stream of asyncio, which would copy each byte three more times
    raise RefusedError(f"The task accepts no connection on port {port}: {problem}.")


async def _send(requests: AsyncIterator[ForwardRequest], connection: socket.socket) -> None:
    try:
        async for request in requests:
            await asyncio.get_running_loop().sock_sendall(connection, request.data)
        connection.shutdown(socket.SHUT_WR)
    except OSError:
        async for _ in requests:  # the task reads no more, and may still send
            pass
