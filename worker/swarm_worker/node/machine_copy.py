"""A machine that has the identity of a node which runs or ran elsewhere, such as a booted snapshot.

One of three facts shows it, and a restart, a reboot or a new address alone causes none:

    the node's manager answers at the node's address, while no manager runs here (`original_answers`)
    the leader hears another daemon of the node while this one asks for a session (dispatcher/sessions.py)
    it has booted at another address on other hardware, so the original may only be switched off (last_machine.py)

The machine then stays a copy until a person runs `leave`, `rejoin` or `recover`.  Otherwise it would take the node
over at the original's next reboot.
"""

import asyncio
import socket
import ssl
from contextlib import suppress
from typing import Any

import grpc
from swarm_api._machine_copies import REPORT_PERIOD_S, about_this_copy
from swarm_api.addresses import split_address
from swarm_api.dispatcher_pb2 import ReportCopyRequest
from swarm_api.dispatcher_pb2_grpc import DispatcherStub
from swarm_api.naming import MANAGER_SERVER_NAME
from swarm_api.node_file import NodeFile

from swarm_worker.config import Config
from swarm_worker.core.events import Container, EngineUp, Phase
from swarm_worker.manager_link.channels import CONNECT_TIMEOUT_S, open_channel
from swarm_worker.node.address_watch import address_towards
from swarm_worker.node.addresses import is_on_this_machine
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.manager_command import manager_command
from swarm_worker.node.supervisor import Supervisor
from swarm_worker.tasks.runtime import EngineError, Runtime, RuntimeEvent

_REPORT_TIMEOUT_S = 3.0
_RETRY_S = 5.0


def can_ask_original(config: Config, node: NodeFile) -> bool:
    """Return whether a manager that answers at the node's address would have to be on another machine."""
    if not node.is_manager or is_on_this_machine(node.advertise_address):
        return False
    own = Supervisor(manager_command(config, "run"), config.manager_log_file, config.manager_pid_file)
    return not own.is_running()


async def original_answers(config: Config, identity: NodeIdentity) -> bool:
    """Return whether another machine proves, by its certificate, that it runs this node's manager."""
    node = identity.node
    if not can_ask_original(config, node):
        return False
    try:
        return await asyncio.to_thread(_manager_at, node.advertise_address, identity.credentials.ca_pem) == node.node_id
    except OSError:
        return False


def _manager_at(address: str, ca_pem: bytes) -> str:
    """Return the node id of the manager at this address, which needs no quorum.  OSError: none of ours is there."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=ca_pem.decode())
    context.set_alpn_protocols(["h2"])
    with (
        socket.create_connection(split_address(address), CONNECT_TIMEOUT_S) as connection,
        context.wrap_socket(connection, server_hostname=MANAGER_SERVER_NAME) as secured,
    ):
        certificate: Any = secured.getpeercert()
    subject: dict[str, str] = dict(part[0] for part in certificate["subject"])
    return subject.get("commonName", "")


class MachineCopy:
    """All that a copy does: it stops the cluster's containers, and tells the leader where it is."""

    def __init__(self, identity: NodeIdentity, original_address: str) -> None:
        self.identity = identity
        self.original_address = original_address
        self.explanation = about_this_copy(original_address)

    async def run(self, runtime: Runtime) -> None:
        """Work until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(_stop_containers(runtime), name="stop containers")
            group.create_task(self._keep_reporting(), name="report copy")

    async def report_leaving(self) -> None:
        """End the cluster's warning about this copy, if the leader can be reached."""
        await self._report("")

    async def _keep_reporting(self) -> None:
        managers = tuple(self.identity.manager_addresses())
        while True:
            own = await asyncio.to_thread(address_towards, self.identity.node, managers)
            is_reported = own is not None and await self._report(split_address(own)[0])
            await asyncio.sleep(REPORT_PERIOD_S if is_reported else _RETRY_S)

    async def _report(self, address: str) -> bool:
        for manager in self.identity.manager_addresses():
            async with open_channel(manager, self.identity.credentials) as channel:
                with suppress(grpc.aio.AioRpcError):
                    request = ReportCopyRequest(address=address)
                    await DispatcherStub(channel).ReportCopy(request, timeout=_REPORT_TIMEOUT_S)
                    return True
        return False


async def _stop_containers(runtime: Runtime) -> None:
    """Stop the node's containers whenever the engine comes up.  None is removed: their files may be needed."""
    loop = asyncio.get_running_loop()
    listings: asyncio.Queue[EngineUp] = asyncio.Queue()

    def from_thread(event: RuntimeEvent) -> None:
        if isinstance(event, EngineUp):
            with suppress(RuntimeError):  # the loop is closed: the daemon is ending
                loop.call_soon_threadsafe(listings.put_nowait, event)

    runtime.watch(from_thread)
    try:
        while True:
            listing = await listings.get()
            running = [container for container in listing.containers if container.phase is Phase.RUNNING]
            await asyncio.gather(*(_stop(runtime, container) for container in running))
            if running:
                await asyncio.sleep(_RETRY_S)
                runtime.resync()
    finally:
        runtime.close()


async def _stop(runtime: Runtime, container: Container) -> None:
    with suppress(EngineError):  # it has ended, or the next listing shows it again
        await asyncio.to_thread(runtime.signal, container.id, container.stop_signal)
        await asyncio.sleep(container.stop_grace_s)
        await asyncio.to_thread(runtime.signal, container.id, "SIGKILL")
