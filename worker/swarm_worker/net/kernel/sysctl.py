"""The kernel settings that overlay networks, virtual IPs and published ports need."""

import contextlib
import json
from pathlib import Path

from swarm_api.files.atomic_file import write_private
from swarm_api.naming import WIREGUARD_DEVICE

from swarm_worker.net.errors import CommandError, KernelError
from swarm_worker.net.families import IPV4, Family
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.host import autoconfigured_interfaces

_PROC = Path("/proc/sys/net")
DEVICES = Path("/sys/class/net")
_NEXT_SEGMENT_TIMEOUT_NS = 50_000
_TUNING = {
    # A TCP segment outside of the window is not translated otherwise, and its receiver resets the connection.
    "netfilter/nf_conntrack_tcp_be_liberal": 1,
    # A half-closed connection is translated as long as an idle one, not for a minute. A full table still drops it.
    "netfilter/nf_conntrack_tcp_timeout_close_wait": 432_000,
    # All containers share one table of neighbours, by default for 1,024: 30 of them that reach 40 tasks fill it.
    **{f"{version}/neigh/default/gc_thresh3": 65_536 for version in ("ipv4", "ipv6")},
    **{f"{version}/neigh/default/gc_thresh2": 32_768 for version in ("ipv4", "ipv6")},
}


class MachineSettings:
    """The settings that concern the whole machine. What they were before is kept in a file, for `restore`."""

    def __init__(self, file: Path) -> None:
        """`file` must vanish with a reboot, as the settings do."""
        self._file = file

    def ensure(self, family: Family) -> None:
        """Forward packets, and have the module by which nftables sees bridged ones (`filters_packets`).

        Call it after the engine has made a network: what the engine sets for itself must not be restored.  Raises
        KernelError.
        """
        self._raise_to("ipv4/ip_forward" if family is IPV4 else "ipv6/conf/all/forwarding", 1, "published ports")
        if not (_PROC / "bridge").exists():
            try:
                run(["modprobe", "br_netfilter"])
            except CommandError as error:
                raise KernelError(
                    f"Virtual IPs do not work: the kernel has no br_netfilter module ({error})"
                ) from error
            # The module begins by filtering all bridges: Docker's FORWARD DROP would cut off virtual machines.
            for setting in (_PROC / "bridge").glob("bridge-nf-call-*"):
                _ensure(f"bridge/{setting.name}", "0", "the bridges of other programs")

    def tune(self) -> None:
        """Raise limits that a busy node reaches; networks work without that. Raises KernelError."""
        for name, least in _TUNING.items():
            if (_PROC / name).exists():  # some only in the machine's first network namespace, or with IPv6
                self._raise_to(name, least, "busy networks")

    def restore(self) -> None:
        """Undo what `ensure` changed, also in earlier processes. Raises KernelError."""
        for name, value in self._originals().items():
            _ensure(name, value, "the machine's other programs")
        self._file.unlink(missing_ok=True)

    def _raise_to(self, name: str, least: int, purpose: str) -> None:
        before = (_PROC / name).read_text().strip()
        if int(before) < least:
            _ensure(name, str(least), purpose)
            self._file.parent.mkdir(parents=True, exist_ok=True)
            write_private(self._file, json.dumps({name: before} | self._originals()).encode(), durable=False)

    def _originals(self) -> dict[str, str]:
        return json.loads(self._file.read_bytes()) if self._file.exists() else {}


def filters_packets(bridge: str, family: Family) -> bool:
    """Whether nftables sees packets between a bridge's ports: a virtual IP's client and endpoint may share it."""
    switches = (
        _PROC / f"bridge/bridge-nf-call-{family.iptables}",
        DEVICES / bridge / f"bridge/nf_call_{family.iptables}",
    )
    return all(one.exists() for one in switches) and any(one.read_text() == "1\n" for one in switches)


def has_ipv6() -> bool:
    """Whether the kernel has IPv6."""
    return (_PROC / "ipv6").exists()


def forwards_ipv6() -> bool:
    """Whether the machine, which has IPv6, forwards such packets."""
    return (_PROC / "ipv6/conf/all/forwarding").read_text().strip() != "0"


def prepare_ipv6() -> None:
    """Keep the machine's own IPv6 routes. Call it before the engine makes a network with IPv6. Raises KernelError.

    The engine turns forwarding on for good, and the kernel then forgets the routers that it learned from their
    advertisements, unless `accept_ra` is 2.
    """
    if not has_ipv6():
        raise KernelError("The network has IPv6, which this node's kernel lacks: boot it without 'ipv6.disable=1'.")
    for interface in autoconfigured_interfaces():
        _ensure(f"ipv6/conf/{interface}/accept_ra", "2", "the node's own IPv6 routes")


def forward_ipv6() -> None:
    """Turn on forwarding for good, as most engines do. Docker's nftables backend refuses the network instead."""
    for interfaces in ("default", "all"):
        _ensure(f"ipv6/conf/{interfaces}/forwarding", "1", "networks with IPv6")


def ensure_ipv6_bridge(bridge: str) -> None:
    """Use the bridge's addresses at once: the managers made them unique. Keep them while it is down."""
    _ensure(f"ipv6/conf/{bridge}/keep_addr_on_down", "1", "networks with IPv6")
    _ensure(f"ipv6/conf/{bridge}/accept_dad", "0", "networks with IPv6")


def ensure_localhost_routing(bridge: str) -> None:
    """Accept answers to 127.0.0.1:PORT from this bridge. (firewall/guard.py keeps containers out.)"""
    _ensure(f"ipv4/conf/{bridge}/route_localnet", "1", "published ports on 127.0.0.1")


def ensure_answers_by_any_bridge(bridge: str) -> None:
    """Accept answers that a container sends by this bridge under its address in another one, as its routes want it.

    Published ports need that: their clients are outside of all overlay networks.
    """
    _ensure(f"ipv4/conf/{bridge}/rp_filter", "2", "published ports that keep the client's address")


def loosen_source_checks() -> None:
    """In a container's namespace, accept a client by any interface. A strict `rp_filter` comes from the machine."""
    if any(setting.read_text() == "1\n" for setting in (_PROC / "ipv4/conf").glob("*/rp_filter")):
        _ensure("ipv4/conf/all/rp_filter", "2", "published ports that keep the client's address")


def merge_tunnelled_segments(device: str) -> None:
    """Have a VXLAN device behind wireguard-go wait for a stream's next TCP segment, and pass them on as one (GRO).

    The program delivers packets one by one, so each would pass the bridge and the firewall, and be acknowledged through
    the tunnel.  The last segment of a message does not wait, and neither do other protocols.
    """
    if (DEVICES / WIREGUARD_DEVICE / "tun_flags").exists():
        with contextlib.suppress(OSError):  # where /sys is read-only, the network is only slower
            (DEVICES / device / "gro_flush_timeout").write_text(str(_NEXT_SEGMENT_TIMEOUT_NS))


def _ensure(name: str, value: str, purpose: str) -> None:
    path = _PROC / name
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
        now = path.read_text().strip()
    except OSError as error:
        raise KernelError(
            f"The kernel setting {path} could not be set to {value} for {purpose}: {error.strerror}."
        ) from error
    if now != value:
        raise KernelError(f"The kernel setting {path} stays {now}, but {purpose} need {value}.")
