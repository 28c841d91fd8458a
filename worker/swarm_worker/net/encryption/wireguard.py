"""The WireGuard device that carries this node's encrypted overlay networks (tunnels.py says to whom).

The VXLAN devices of these networks send to tunnel addresses only.  These lead into the WireGuard device; while there is
none, a second route drops the packets, so that none leaves the node in the clear.

The kernel's WireGuard is used where there is one, else the program wireguard-go, which outlives the worker as the
resolver does.  When it ends, its device is gone, and the next apply() starts it again.
"""

import errno
import socket
import subprocess
import time
from base64 import b64encode
from collections.abc import Collection
from pathlib import Path
from typing import Any

from swarm_api.files.atomic_file import open_log
from swarm_api.naming import WIREGUARD_DEVICE
from swarm_api.tunnel_addresses import ALL_TUNNELS

from swarm_worker.net.encryption.keys import OverlayKeys
from swarm_worker.net.encryption.support import NEVER, PROGRAM, by_peer, latest_handshakes, missing_support
from swarm_worker.net.encryption.tunnels import Handshakes, Tunnels
from swarm_worker.net.errors import CommandError
from swarm_worker.net.kernel.commands import ENVIRONMENT, run
from swarm_worker.net.kernel.netlink import IPRoute, NetlinkError, exists, ignoring_not_found, kernel_errors

_START_TIMEOUT_S = 10.0
_POLL_INTERVAL_S = 0.02
_HANDSHAKES_INTERVAL_S = 8.0
_LAST_METRIC = 2**32 - 2
_KEPT_BY_NETWORKD = "kernel"  # when it restarts, systemd-networkd deletes all other routes that have no device
_NOT_SUPPORTED = (errno.EOPNOTSUPP, errno.ENOENT)


class WireGuard:
    """The device of this node. For one thread at a time."""

    def __init__(self, keys: OverlayKeys, log_file: Path) -> None:
        self._keys = keys
        self._log_file = log_file
        self._applied: tuple[Tunnels, int] | None = None
        self._child: subprocess.Popen[bytes] | None = None
        self._addresses: dict[str, str] = {}  # of the peers, by key, as they were last configured
        self._handshakes = Handshakes()
        self._handshakes_at_s = float("-inf")

    def forget(self) -> None:
        """Check everything the next time."""
        self._applied = None

    @property
    def is_lost(self) -> bool:
        """Whether the device that carried the tunnels is gone."""
        return self._applied is not None and not exists(WIREGUARD_DEVICE)

    def ensure(self, tunnels: Tunnels, mtu: int) -> None:
        """Create or update the device: its key, its peers, its addresses. Raises NetworkError."""
        if self._applied == (tunnels, mtu) and exists(WIREGUARD_DEVICE):
            return
        self._applied = None
        with kernel_errors("create the WireGuard device for encrypted networks"), IPRoute() as ip:
            ip.route("replace", dst=str(ALL_TUNNELS), type="blackhole", priority=_LAST_METRIC, proto=_KEPT_BY_NETWORKD)
            if not exists(WIREGUARD_DEVICE):
                self._create(ip)
            self._configure(tunnels)
            device = socket.if_nametoindex(WIREGUARD_DEVICE)
            ip.link("set", index=device, mtu=mtu, state="up")
            present = {entry.get_attr("IFA_LOCAL") for entry in ip.get_addr(family=socket.AF_INET, index=device)}
            for address in tunnels.addresses - present:
                ip.addr("replace", index=device, address=address, prefixlen=32)
            for address in present - tunnels.addresses:
                with ignoring_not_found():
                    ip.addr("del", index=device, address=address, prefixlen=32)
            ip.route("replace", dst=str(ALL_TUNNELS), oif=device)
        self._applied = (tunnels, mtu)

    def reopen_stuck(self, now_s: float) -> None:
        """Start over with peers whose handshake is overdue. Call it every few seconds. Raises NetworkError."""
        if self._applied is None or now_s < self._handshakes_at_s + _HANDSHAKES_INTERVAL_S:
            return
        self._handshakes_at_s = now_s
        handshakes = latest_handshakes()
        if stuck := self._handshakes.overdue(handshakes, now_s):
            # Behind NAT a peer is reached only where it was last heard from. If that fails, too, its address is next.
            endpoints = by_peer("endpoints")
            heard = [peer for peer in stuck if handshakes[peer] != NEVER]
            removals = (word for peer in stuck for word in ("peer", peer, "remove"))
            additions = (word for peer in heard for word in ("peer", peer, "endpoint", endpoints[peer]))
            run(["wg", "set", WIREGUARD_DEVICE, *removals, *additions])
            self._configure(self._applied[0], heard)

    def remove(self) -> None:
        """Remove the device: this node is in no encrypted network any more. Raises NetworkError."""
        if self._applied is None and not exists(WIREGUARD_DEVICE):
            return
        with kernel_errors(f"remove the WireGuard device {WIREGUARD_DEVICE}"), IPRoute() as ip:
            if exists(WIREGUARD_DEVICE):
                ip.link("del", index=socket.if_nametoindex(WIREGUARD_DEVICE))  # ends wireguard-go, too
            with ignoring_not_found():
                ip.route("del", dst=str(ALL_TUNNELS), type="blackhole", priority=_LAST_METRIC)
        self._applied = None

    def _configure(self, tunnels: Tunnels, located: Collection[str] = ()) -> None:
        """Set the keys and peers. Unchanged tunnels are not interrupted, and `located` peers keep their endpoints.

        When this node's key changes, all peers are set again: that opens the tunnels at once, not after WireGuard's
        timeout of 5 s.
        """
        known_as = run(["wg", "show", WIREGUARD_DEVICE, "public-key"]).strip()
        is_same_key = known_as == b64encode(tunnels.overlay_key).decode()
        addresses = {peer.public_key: peer.node_address for peer in tunnels.peers}
        moved = {key for key, _ in self._addresses.items() - addresses.items()}
        connected = {key for key, at in latest_handshakes().items() if at != NEVER} - moved if is_same_key else set()
        configuration = tunnels.configuration(self._keys.private_key(tunnels.overlay_key), connected.union(located))
        run(["wg", "syncconf" if is_same_key else "setconf", WIREGUARD_DEVICE, "/dev/stdin"], configuration)
        self._addresses = addresses

    def _create(self, ip: Any) -> None:
        try:
            ip.link("add", ifname=WIREGUARD_DEVICE, kind="wireguard")
        except NetlinkError as error:
            if error.code not in _NOT_SUPPORTED:
                raise
            self._start_program()

    def _start_program(self) -> None:
        """Start wireguard-go and wait until its device can be configured."""
        if self._child is not None:  # without its device it ends by itself, as a rule
            self._child.kill()
            self._child.wait()
        environment = {**ENVIRONMENT, "LOG_LEVEL": "error", "WG_PROCESS_FOREGROUND": "1"}
        try:
            with open_log(self._log_file) as log:
                self._child = subprocess.Popen(
                    [PROGRAM, "-f", WIREGUARD_DEVICE],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    cwd="/",
                    env=environment,
                    start_new_session=True,
                )
        except FileNotFoundError:
            raise CommandError(missing_support()) from None
        deadline = time.monotonic() + _START_TIMEOUT_S
        while time.monotonic() < deadline and self._child.poll() is None:
            if exists(WIREGUARD_DEVICE) and run(["wg", "show", WIREGUARD_DEVICE, "public-key"], accept=(0, 1)):
                return
            time.sleep(_POLL_INTERVAL_S)
        raise CommandError(f"{PROGRAM} did not start; its log {self._log_file} says why.")
