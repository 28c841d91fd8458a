"""The node's part in a trace: what a task's container finds when it tries, and what the kernel has for it."""

import asyncio
import os
from collections.abc import Callable
from functools import cached_property, partial
from pathlib import Path
from typing import TypeVar

from swarm_api.trace_pb2 import (
    InspectPathEndRequest,
    InspectVirtualIpRequest,
    LookUpNameRequest,
    NameLookup,
    PathEndState,
    Probe,
    ProbeAddressesRequest,
    ProbeAddressesResponse,
    VirtualIpState,
)

from swarm_worker.net.errors import NetworkError
from swarm_worker.net.kernel.host import tcp_listeners
from swarm_worker.net.trace import kernel, lookup, probes
from swarm_worker.rpc.base import ContainerRpcs
from swarm_worker.rpc.namespaces import in_network_of, read_etc
from swarm_worker.tasks.runtime import RefusedError

T = TypeVar("T")
_MAX_THREADS = 32  # of all traces together


class TraceRpcs(ContainerRpcs):
    """The service NetworkProbes of trace.proto."""

    async def LookUpName(self, request: LookUpNameRequest) -> NameLookup:
        """What a name means in the task's container."""
        pid = await self._pid(request.task_id)

        def look_up() -> NameLookup:
            hosts, resolv_conf = (read_etc(Path(f"/proc/{pid}/root"), name) for name in ("hosts", "resolv.conf"))
            return lookup.look_up(request.name, hosts, resolv_conf, ipv6=request.ipv6)

        return await self._inside(pid, look_up)

    async def ProbeAddresses(self, request: ProbeAddressesRequest) -> ProbeAddressesResponse:
        """How each address answers the task's container."""
        pid = await self._pid(request.task_id)

        async def probe(address: str) -> tuple[str, Probe]:
            ping = self._inside(pid, partial(probes.ping, address))
            if not request.port:
                return address, await ping
            connect = self._inside(pid, partial(probes.connect, address, request.port))
            found, connection = await asyncio.gather(ping, connect)
            found.connection = connection
            return address, found

        return ProbeAddressesResponse(probes=dict(await asyncio.gather(*map(probe, request.addresses))))

    async def InspectVirtualIp(self, request: InspectVirtualIpRequest) -> VirtualIpState:
        """Where this node sends connections to a virtual IP."""
        return await self._on_node(partial(kernel.virtual_ip_state, request.network_id, request.address))

    async def InspectPathEnd(self, request: InspectPathEndRequest) -> PathEndState:
        """This node's end of the path between two tasks."""
        pid = await self._pid(request.own.task_id)
        state = await self._on_node(partial(kernel.node_state, request))
        state.missing_in_container.extend(await self._inside(pid, partial(kernel.missing_in_container, request.own)))
        state.listeners.extend(await self._inside(pid, tcp_listeners))
        if request.ping_node:
            state.node_answers, state.gateway_answers = await asyncio.gather(
                self._on_node(partial(probes.answers, request.peer.node_address)),
                self._on_node(partial(probes.answers, request.peer.gateway)),
            )
        return state

    @cached_property
    def _threads(self) -> asyncio.Semaphore:
        return asyncio.Semaphore(_MAX_THREADS)

    async def _on_node(self, work: Callable[[], T]) -> T:
        return await self._inside(os.getpid(), work)  # not in the loop's own threads, which tasks wait for

    async def _inside(self, pid: int, work: Callable[[], T]) -> T:
        async with self._threads:
            try:
                return await in_network_of(pid, work)
            except NetworkError as error:
                raise RefusedError(str(error)) from error
