"""Gives a container the MAC addresses that other nodes compute for it.

An engine chooses its own for a network that the container joined after its creation, and another at each start. Until
that is replaced, all frames are dropped, and a program that loses its first lookup waits for seconds. So the worker
tries to do it between the engine's last connection and the program's start, and makes sure of it afterwards.
"""

import contextlib
import fcntl
import socket
import struct
import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_api.addresses import mac_of

from swarm_worker import procfs
from swarm_worker.engine import parse
from swarm_worker.engine.api import DockerApi
from swarm_worker.libc import enter_network_of
from swarm_worker.tasks.runtime import RefusedError

_SIOCGIFFLAGS, _SIOCGIFADDR, _SIOCSIFHWADDR, _SIOCGIFHWADDR = 0x8913, 0x8915, 0x8924, 0x8927
_IFF_UP, _ARPHRD_ETHER = 0x1, 1
_POLL_INTERVAL_S = 0.003


def correct_mac_addresses(inspected: parse.Json, is_ours: Callable[[str], bool]) -> None:
    """Replace the engine's choices for a running container in the cluster's networks. It goes on showing them."""
    addresses = {
        joined["IPAddress"]
        for name, joined in parse.endpoints(inspected).items()
        if is_ours(name) and joined["MacAddress"] != mac_of(joined["IPAddress"])
    }
    if not addresses:
        return
    pid = inspected["State"]["Pid"]
    try:
        with ThreadPoolExecutor(1) as thread:  # of its own: it stays in the container's network until it ends
            thread.submit(_replace, pid, addresses).result()
    except OSError as error:
        if Path(f"/proc/{pid}/ns/net").exists():  # else it has just ended
            raise RefusedError(f"its MAC address cannot be set, so other nodes could not reach it: {error}") from error


@contextlib.contextmanager
def correcting_early(api: DockerApi, inspected: parse.Json, is_ours: Callable[[str], bool]) -> Iterator[None]:
    """Replace the engine's choices as soon as there are any, while the block starts the container."""
    networks = (inspected["NetworkSettings"].get("Networks") or {}).items()
    asked = {name: (joined.get("IPAMConfig") or {}).get("IPv4Address") for name, joined in networks if is_ours(name)}
    addresses = {name: address for name, address in asked.items() if address}
    if not (addresses and parse.may_have_rejoined(inspected)):
        yield
        return
    earlier_pids, has_started = procfs.process_ids(), threading.Event()

    def correct() -> None:
        if not _are_connected(events, inspected["Id"], addresses.keys()):
            return
        left = set(addresses.values())
        while left and not has_started.is_set():
            for pid in procfs.process_ids() - earlier_pids:
                with contextlib.suppress(OSError):  # some processes of a start last only for a moment
                    if procfs.is_in_container(pid, inspected["Id"]):
                        left -= _replace(pid, left)
            has_started.wait(_POLL_INTERVAL_S)

    with contextlib.closing(api.events_client()) as client, ThreadPoolExecutor(1) as thread:
        events = client.events(decode=True, filters={"type": "network", "event": "connect"})
        thread.submit(correct)  # a failure is made up for after the start
        try:
            yield
        finally:
            has_started.set()
            with contextlib.suppress(OSError, AttributeError):  # the engine closed it at the same time
                events.close()


def _are_connected(events: Iterable[parse.Json], container_id: str, networks: Collection[str]) -> bool:
    """Wait until the engine is done with these networks: it announces an address, and expects its own MAC for that."""
    left = set(networks)
    for event in events:
        attributes = event["Actor"]["Attributes"]
        if attributes.get("container") == container_id:
            left.discard(attributes["name"])
        if not left:
            return True
    return False


def _replace(pid: int, addresses: Collection[str]) -> set[str]:
    """Correct the interfaces that have these addresses and are up. Return their addresses."""
    enter_network_of(pid)
    found = set()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for _, name in socket.if_nameindex():
            if (address := _address_of(control, name)) not in addresses:
                continue
            wanted = struct.pack("H6s", _ARPHRD_ETHER, bytes.fromhex(mac_of(address).replace(":", "")))
            if not _ask(control, _SIOCGIFHWADDR, name).startswith(wanted):  # a change drops the waiting packets
                _ask(control, _SIOCSIFHWADDR, name, wanted)
            found.add(address)
    return found


def _address_of(control: socket.socket, interface: str) -> str:
    """Return the IPv4 address of an interface that is up; else nothing."""
    with contextlib.suppress(OSError):  # it has none
        (flags,) = struct.unpack_from("H", _ask(control, _SIOCGIFFLAGS, interface))
        if flags & _IFF_UP:
            return socket.inet_ntoa(_ask(control, _SIOCGIFADDR, interface)[4:8])
    return ""


def _ask(control: socket.socket, request: int, interface: str, value: bytes = b"") -> bytes:
    """Make a call of netdevice(7). Running `ip` would take longer than the engine needs to start the program."""
    return fcntl.ioctl(control, request, struct.pack("16s24s", interface.encode(), value))[16:]
