"""Ports of this machine that lead to ports of a task."""

import asyncio
import errno
import os
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial

from swarm_api.addresses import join_address
from swarm_api.client.port_forwarder import CHUNK_BYTES, Find, PortForwarder
from swarm_api.naming import task_name
from swarm_api.runtime.background_tasks import connection_handler

from swarm_cli.errors import CliError, InputError
from swarm_cli.render.output import echo


async def forward_ports(find: Find, address: str, ports: Sequence[tuple[int, int]]) -> None:
    """Forward each (local, remote) port until cancelled."""
    address = address.removeprefix("[").removesuffix("]")
    if not address:  # asyncio would listen on all interfaces
        raise InputError("--address is empty: give an address of this machine, or 0.0.0.0 for all of them.")
    forwarder = PortForwarder(find, lambda problem: echo(problem, err=True))
    found = await forwarder.find()
    with ExitStack() as stack:
        for local, remote in ports:
            server = await _listen(forwarder, address, local, remote)
            stack.callback(server.close)  # `async with server` waits for open connections, from Python 3.12 on
            listening = join_address(address, server.sockets[0].getsockname()[1])
            echo(f"Forwarding from {listening} -> {remote} ({task_name(found.task, found.node)} on {found.node})")
        await asyncio.Event().wait()


async def _listen(forwarder: PortForwarder, address: str, local: int, remote: int) -> asyncio.Server:
    serve = connection_handler(partial(forwarder.serve, remote))
    try:
        return await asyncio.start_server(serve, address, local, limit=CHUNK_BYTES)
    except UnicodeError:
        raise InputError(f"--address {address!r} is not an IP address or a host name.") from None
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise InputError(
                f"Port {local} of this machine is taken by another program; choose another one, "
                f"or 0:{remote} for any that is free."
            ) from None
        if error.errno == errno.EACCES:
            raise InputError(
                f"Only root may listen on port {local}; choose another one: {8000 + local}:{remote}."
            ) from None
        # asyncio's own text has Python's tuple of the address. Errors of the resolver have negative numbers.
        number = error.errno or errno.EADDRNOTAVAIL
        reason = os.strerror(number) if number > 0 else error.strerror
        raise CliError(
            f"This machine cannot listen on {join_address(address, local)}: {reason}; check --address."
        ) from error
