"""The machine on which the node last ran.

A disk that boots at another address on other hardware may be an old snapshot, whose original is only switched off. Only
a person knows, so it does not become the node by itself. Either change alone is ordinary: a new lease, or a repair.
"""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

import structlog
from swarm_api.addresses import is_ip, split_address
from swarm_api.files.atomic_file import write_private
from swarm_api.node_file import NodeFile

from swarm_worker.node.address_watch import address_towards
from swarm_worker.node.addresses import is_on_this_machine
from swarm_worker.node.hardware import Hardware

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class LastMachine:
    """The content of the file."""

    hardware: Hardware
    address: str  # IP:PORT, of an interface; behind NAT it is not the advertised one

    def is_elsewhere(self, here: Hardware) -> bool:
        """Say whether the machine with this hardware has neither its hardware nor its address."""
        return self.hardware.differs_from(here) and not is_on_this_machine(self.address)


def load(path: Path) -> LastMachine | None:
    """Read the file. None: there is no record, as after an upgrade from 0.7."""
    try:
        saved = json.loads(path.read_text())
        split_address(saved["address"])
        hardware = saved["hardware"]
        return LastMachine(Hardware(hardware["firmware_id"], tuple(hardware["mac_addresses"])), saved["address"])
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        log.warning("the record of this node's hardware cannot be read", path=str(path), reason=str(error))
        return None


def record(path: Path, node: NodeFile, hardware: Hardware) -> None:
    """Note that the node runs on this machine. A full disk does not keep it from running."""
    earlier = load(path)
    address = own_address(node) or (earlier.address if earlier else node.advertise_address)
    present = LastMachine(hardware, address)
    if present == earlier:
        return
    try:
        write_private(path, json.dumps(asdict(present)).encode())
    except OSError as error:
        log.warning("this node's hardware cannot be recorded", reason=str(error))


def own_address(node: NodeFile) -> str | None:
    """Return the address that this machine has in the cluster's network, if any. No name is looked up."""
    known = [address for address in (node.advertise_address, *node.managers) if is_ip(split_address(address)[0])]
    if node.advertise_address in known and is_on_this_machine(node.advertise_address):
        return node.advertise_address
    return address_towards(node, tuple(known))
