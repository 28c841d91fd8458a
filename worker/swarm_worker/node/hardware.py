"""Tells this machine from another that has booted a copy of its disk."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from swarm_api.files.machine_files import on_machine

_FIRMWARE_IDS = ("class/dmi/id/product_uuid", "firmware/devicetree/base/serial-number")
_PLACEHOLDERS = frozenset({"03000200-0400-0500-0006-000700080009", "00020003-0004-0005-0006-000700080009"})
_PERMANENT = "0"  # an `addr_assign_type`: the address is neither random nor set by a program


@dataclass(frozen=True, slots=True)
class Hardware:
    """What a disk does not take along. A container has the firmware of its host, and no network card."""

    firmware_id: str = ""
    mac_addresses: tuple[str, ...] = ()

    def differs_from(self, other: "Hardware") -> bool:
        """Say whether the two are known to be different machines."""
        if self.firmware_id and other.firmware_id:
            return self.firmware_id != other.firmware_id
        if self.mac_addresses and other.mac_addresses:
            return set(self.mac_addresses).isdisjoint(other.mac_addresses)
        return False


def read_hardware(sysfs: Path | None = None) -> Hardware:
    """Describe this machine, leaving out what cannot be read."""
    sysfs = sysfs or on_machine("/sys")
    firmware_ids = (_read(sysfs / name) for name in _FIRMWARE_IDS)
    cards = (device.parent for device in sysfs.glob("class/net/*/device"))
    addresses = (_read(card / "address") for card in cards if _read(card / "addr_assign_type") == _PERMANENT)
    return Hardware(next(filter(_is_unique, firmware_ids), ""), tuple(sorted(filter(_is_unique, addresses))))


def _read(path: Path) -> str:
    with suppress(OSError):
        return path.read_text(errors="replace").strip("\0 \n").lower()
    return ""


def _is_unique(identifier: str) -> bool:
    """Say whether the maker has filled it in."""
    return bool(identifier.strip("0f-:")) and identifier not in _PLACEHOLDERS
