"""Whether this machine can encrypt overlay networks, and with whom it does; nothing here makes a device."""

from pathlib import Path

from swarm_api.naming import WIREGUARD_DEVICE

from swarm_worker.net.kernel.commands import has_module, is_installed, run

PROGRAM = "wireguard-go"  # WireGuard for kernels that have none
NEVER = "0"
TUN_DEVICE = Path("/dev/net/tun")


def missing_support() -> str:
    """What this machine lacks for encrypted networks, as one sentence; empty: nothing."""
    if not is_installed("wg"):
        return "The command wg is missing: install the package wireguard-tools."
    has_program = is_installed(PROGRAM)
    if (has_program and TUN_DEVICE.exists()) or kernel_has_wireguard():
        return ""
    if has_program:
        return f"This machine's kernel has no WireGuard, and {PROGRAM} lacks {TUN_DEVICE}: provide that device."
    return f"This machine's kernel has no WireGuard: install the package {PROGRAM}."


def kernel_has_wireguard() -> bool:
    """Whether the kernel has WireGuard, as a module that can be loaded or built in."""
    return has_module("wireguard")


def latest_handshakes() -> dict[str, str]:
    """The Unix time of the last handshake with each peer, by its key; NEVER if there was none. Raises CommandError."""
    return by_peer("latest-handshakes")


def by_peer(field: str) -> dict[str, str]:
    """A field of `wg show` that has one value for each peer, by the peer's key. Raises CommandError."""
    return dict(line.split() for line in run(["wg", "show", WIREGUARD_DEVICE, field]).splitlines())
