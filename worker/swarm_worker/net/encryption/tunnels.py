"""Which encrypted tunnels a node needs, from its plan. Pure.

A node has one tunnel to each node that shares an encrypted network with it.  In each of these networks it has a tunnel
address, made from its gateway there (`tunnel_address`), and WireGuard accepts a packet only from the node to whose
key its source address belongs.  The managers choose the gateways and pass on the keys.  So a node can neither take
another's place nor send into a network that it is not in (firewall/guard.py checks the source).
"""

from base64 import b64encode
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from swarm_api.addresses import join_address
from swarm_api.defaults import WIREGUARD_PORT
from swarm_api.tunnel_addresses import tunnel_address

from swarm_worker.net.plan import NetworkPlan

_KEY_BYTES = 32
_OVERDUE_AFTER_S = 140.0  # WireGuard renews a session after 120 s, and stops using it after 180 s
_KEEPALIVE_S = 25  # the first one, sent at once, opens the tunnel; the others keep it open in firewalls on the way


@dataclass(frozen=True, order=True)
class Peer:
    """Another node. Its packets come from these tunnel addresses, and no others."""

    overlay_key: bytes
    node_address: str
    addresses: tuple[str, ...]

    @property
    def public_key(self) -> str:
        """Its key as `wg` writes it."""
        return b64encode(self.overlay_key).decode()


@dataclass(frozen=True)
class Tunnels:
    """The wanted state of this node's WireGuard device."""

    overlay_key: bytes  # public: the one that the other nodes know
    addresses: frozenset[str]
    peers: tuple[Peer, ...]

    def configuration(self, private_key: str, connected: Collection[str] = ()) -> str:
        """The configuration file for `wg`.

        The peers with the keys in `connected` stay where WireGuard last heard from them: behind NAT, only that works.
        """
        lines = ["[Interface]", f"PrivateKey = {private_key}", f"ListenPort = {WIREGUARD_PORT}"]
        for peer in self.peers:
            lines += [
                "[Peer]",
                f"PublicKey = {peer.public_key}",
                f"AllowedIPs = {', '.join(f'{address}/32' for address in peer.addresses)}",
                f"PersistentKeepalive = {_KEEPALIVE_S}",
            ]
            if peer.public_key not in connected:
                lines.append(f"Endpoint = {join_address(peer.node_address, WIREGUARD_PORT)}")
        return "\n".join([*lines, ""])


class Handshakes:
    """Finds the peers with which no handshake succeeds any more.

    Against replays, WireGuard ignores a handshake whose time of day is before that of the peer's last one.  When the
    clocks of two nodes were set back, neither accepts the other until they have caught up, or the peer is forgotten.
    """

    def __init__(self) -> None:
        self._seen_at_s: dict[tuple[str, str], float] = {}

    def overdue(self, latest: Mapping[str, str], now_s: float) -> list[str]:
        """The peers to forget now. `latest`: peer -> its last handshake, in any form; `now_s` is monotonic."""
        seen = {item: self._seen_at_s.get(item, now_s) for item in latest.items()}
        self._seen_at_s = {item: at_s for item, at_s in seen.items() if now_s - at_s < _OVERDUE_AFTER_S}
        return sorted(peer for peer, _ in seen.keys() - self._seen_at_s.keys())


def tunnels_of(plan: NetworkPlan) -> Tunnels | None:
    """The tunnels of a node; None when it is in no encrypted network."""
    networks = [network for network in plan.networks.values() if network.encrypted]
    if not networks:
        return None
    found: dict[tuple[bytes, str], set[str]] = {}
    for network in networks:
        for gateway in network.gateways:
            if len(gateway.overlay_key) == _KEY_BYTES and gateway.node_address:
                found.setdefault((gateway.overlay_key, gateway.node_address), set()).add(gateway.address)
    return Tunnels(
        overlay_key=networks[0].overlay_key,
        addresses=frozenset(tunnel_address(network.gateway) for network in networks),
        peers=tuple(
            Peer(key, node, tuple(sorted(map(tunnel_address, gateways))))
            for (key, node), gateways in sorted(found.items())
        ),
    )
