"""Gives a running container the MAC addresses that other nodes compute for it.

An engine chooses its own for a network that the container joined after its creation, and another at each start.
"""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from swarm_api.addresses import mac_of

from swarm_worker.engine import parse
from swarm_worker.libc import enter_network_of
from swarm_worker.net.errors import CommandError
from swarm_worker.net.kernel.commands import run
from swarm_worker.tasks.runtime import RefusedError


def correct_mac_addresses(inspected: parse.Json, is_ours: Callable[[str], bool]) -> None:
    """Replace the engine's choices in the cluster's networks. The engine goes on showing them."""
    corrections = {
        joined["MacAddress"]: mac_of(joined["IPAddress"])
        for name, joined in parse.endpoints(inspected).items()
        if is_ours(name) and joined["MacAddress"] != mac_of(joined["IPAddress"])
    }
    if not corrections:
        return
    pid = inspected["State"]["Pid"]
    try:
        with ThreadPoolExecutor(1) as thread:  # of its own: it stays in the container's network until it ends
            thread.submit(_replace, pid, corrections).result()
    except (OSError, CommandError) as error:
        if Path(f"/proc/{pid}/ns/net").exists():  # else it has just ended
            raise RefusedError(f"its MAC address cannot be set, so other nodes could not reach it: {error}") from error


def _replace(pid: int, corrections: dict[str, str]) -> None:
    enter_network_of(pid)
    for link in json.loads(run(["ip", "-json", "link"])):
        if mac := corrections.get(link.get("address")):
            run(["ip", "link", "set", "dev", link["ifname"], "address", mac])
