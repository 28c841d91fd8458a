"""`swarm-cli port-forward`: ports of this machine that lead to a task."""

import click
from swarm_api.client.access import Endpoint
from swarm_api.containers_pb2 import FindTaskResponse

from swarm_cli.actions.process import find_task
from swarm_cli.errors import InputError
from swarm_cli.session import current

_PORTS = range(65536)


@click.command("port-forward")
@click.argument("target", metavar="TASK|SERVICE[.SLOT]")
@click.argument("ports", nargs=-1, required=True, metavar="[LOCAL:]REMOTE...")
@click.option("--address", default="127.0.0.1", show_default=True, help="Local address to listen on.")
def port_forward(target: str, ports: tuple[str, ...], address: str) -> None:
    """Forward local ports to a task until interrupted.

    The task needs no published port, and its process may listen on localhost only. With LOCAL 0, any free port is used.

    \b
      swarm-cli port-forward db 5432
      swarm-cli port-forward web.2 8080:80
    """
    import asyncio

    from swarm_cli.actions.forward_ports import forward_ports

    pairs = [_pair(text) for text in ports]
    session = current()

    def find() -> tuple[FindTaskResponse, Endpoint]:
        return find_task(session, target), session.client.connection.endpoint

    asyncio.run(forward_ports(find, address, pairs))


def _pair(text: str) -> tuple[int, int]:
    local, colon, remote = text.partition(":")
    numbers = (local, remote) if colon else (local, local)
    if not all(number.isdecimal() and int(number) in _PORTS for number in numbers) or not int(numbers[1]):
        raise InputError(f"{text!r} is not a port; write REMOTE or LOCAL:REMOTE, such as 8080:80.")
    return int(numbers[0]), int(numbers[1])
