"""Overlay networks in the kernel, over netlink.

On each node an overlay network is one Docker bridge network, with the same subnet everywhere, and one VXLAN device that
is a port of the bridge.  The device neither learns nor floods: for every address on another node there is

    NEIGHBOUR   an entry of the VXLAN device, address -> MAC: the device answers the containers' ARP requests (proxy)
    REMOTE      an FDB entry of the VXLAN device, MAC -> the other node's underlay address
    PORT        a static FDB entry of the bridge, MAC -> the VXLAN port; without it the bridge would remember an address
                that moved to this node and away again for 300 s

MACs are computed from addresses (plan.mac_of), so that they need not be distributed.  Engines choose those of plain
containers, in attachable networks: their addresses have the MAC of their node's gateway, which forwards to them.
Virtual IPs of services are /32 addresses on every node's bridge: the bridge answers ARP requests for them, and
firewall/virtual_ips.py redirects what arrives.

In a network with IPv6, each NEIGHBOUR and each virtual IP has its IPv6 counterpart; the MACs are the same.

A network that has been applied is not checked again until its spec changes or forget() is called.  At start, at regular
intervals and after every error everything is read back from the kernel, because a power loss, the engine or an operator
may have removed any of it.  Changes wait meanwhile, so one dump of each type serves all networks.
"""

import contextlib
import socket
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from typing import Any

from swarm_api import naming
from swarm_api.defaults import MIN_IPV6_MTU

from swarm_worker.net.errors import KernelError
from swarm_worker.net.families import IPV4, IPV6, Family, family_of
from swarm_worker.net.kernel import neighbours, policy_routes
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.neighbours import Entry, Kind
from swarm_worker.net.kernel.netlink import IPRoute, exists, ignoring_not_found, kernel_errors
from swarm_worker.net.kernel.sysctl import DEVICES, merge_tunnelled_segments
from swarm_worker.net.plan import NetworkView, kept_with_view, mac_of

_VXLAN_OVERHEAD_BYTES, _WIREGUARD_OVERHEAD_BYTES = 30, 40  # each without its IP header
#: An IPv6 virtual IP works at once (IFA_F_NODAD), and is deprecated: the node never uses it as a source address.
_IPV6_VIRTUAL_IP = {"prefixlen": 128, "flags": 2, "preferred_lft": 0}
#: For firewall/port_rules.py and firewall/virtual_ips.py.
_BRIDGE_OPTIONS = ("no_linklocal_learn", "nf_call_iptables", "nf_call_ip6tables")
_IFF_UP = 1
_HOST_PREFIX_LENGTHS = {socket.AF_INET: 32, socket.AF_INET6: 128}


@dataclass(frozen=True)
class OverlaySpec:
    """The wanted kernel state of one network."""

    network_id: str
    bridge: str
    device: str
    vni: int
    vxlan_port: int
    gateway: str
    mtu: int  # of the containers
    device_mtu: int
    virtual_ips: frozenset[str] = frozenset()
    local: frozenset[str] = frozenset()  # serving endpoints on this node
    peers: Mapping[str, str] = field(default_factory=dict)  # overlay address -> underlay address of its node
    routed: Mapping[str, str] = field(default_factory=dict)  # overlay address -> the gateway that forwards to it
    ipv6: Mapping[str, str] = field(default_factory=dict)  # the counterparts of the addresses in `peers` and `routed`
    return_hops: tuple[str, ...] = ()  # `NetworkView.return_hop` of the ingress network, in IPv4 and perhaps IPv6

    @staticmethod
    @kept_with_view
    def of(network: NetworkView, underlay: "Underlay") -> "OverlaySpec":
        """The kernel's part of a network's plan."""
        peers, routed, virtual_ips = network.peers, network.plain_containers(), network.virtual_ips()
        path = replace(underlay, mtu=network.path_mtu or underlay.mtu)
        # One node that reports a narrow path must not make the network unusable on all others.
        default_mtu = max(path.overlay_mtu, MIN_IPV6_MTU) if network.ipv6_subnet else path.overlay_mtu
        hops = (network.return_hop, network.ipv6(network.return_hop)) if network.ingress else ()
        return OverlaySpec(
            network_id=network.network_id,
            bridge=network.bridge,
            device=network.device,
            vni=network.vni,
            vxlan_port=network.vxlan_port,
            gateway=network.gateway,
            mtu=min(network.mtu or default_mtu, underlay.overlay_mtu),
            device_mtu=min(network.mtu or underlay.device_mtu, underlay.device_mtu),
            virtual_ips=virtual_ips.union(filter(None, map(network.ipv6, virtual_ips))),
            local=frozenset(e.address for e in network.endpoints if e.node_id == network.node_id and e.serving),
            peers=peers,
            routed=routed,
            ipv6={address: network.ipv6(address) for address in (*peers, *routed)} if network.ipv6_subnet else {},
            return_hops=tuple(filter(None, hops)),
        )

    @cached_property
    def entries(self) -> set[Entry]:
        """The entries that lead to what is on other nodes."""
        entries = {Entry(Kind.NEIGHBOUR, mac_of(gateway), address) for address, gateway in self.routed.items()}
        for address, node in self.peers.items():
            entries |= _entries_of_peer(address, node)
        for address, ipv6_address in self.ipv6.items():
            entries.add(Entry(Kind.NEIGHBOUR, mac_of(self.routed.get(address, address)), ipv6_address))
        for address in self.return_hops:
            mac = mac_of(self.return_hops[0])
            entries |= {Entry(Kind.NEIGHBOUR, mac, address), Entry(Kind.PORT, mac)}
        return entries

    def without_peers(self) -> "OverlaySpec":
        """What concerns the devices themselves, and not their entries."""
        return replace(self, peers={}, routed={}, ipv6={})


@dataclass(frozen=True)
class Underlay:
    """What carries an overlay: a network interface, or the tunnels over it.

    `address` is empty behind one-to-one NAT: no interface has it.  `index` is 0 where the routes choose the interface.
    """

    address: str
    index: int
    mtu: int
    is_tunnel: bool = False
    family: Family = IPV4  # between the nodes; within tunnels VXLAN always uses IPv4

    @property
    def overlay_mtu(self) -> int:
        """The largest packet of a container that fits."""
        return self.tunnel_mtu - IPV4.header_bytes - _VXLAN_OVERHEAD_BYTES if self.is_tunnel else self.device_mtu

    @property
    def device_mtu(self) -> int:
        """The largest packet that a VXLAN device takes.

        In a tunnel it is larger than what fits: containers that are older than their network's encryption send such
        packets, and the device tells them the right size, whereas the bridge would drop them without a word.
        """
        return self.mtu - self.family.header_bytes - _VXLAN_OVERHEAD_BYTES

    @property
    def tunnel_mtu(self) -> int:
        """The largest packet that fits into a WireGuard tunnel over this interface."""
        return self.mtu - self.family.header_bytes - _WIREGUARD_OVERHEAD_BYTES

    def tunnel(self, address: str) -> "Underlay":
        """The tunnels over this interface, for a network in which this node has the tunnel address `address`."""
        return replace(self, address=address, index=0, is_tunnel=True)


@lru_cache(maxsize=2**14)  # a change of one endpoint compares the entries of all
def _entries_of_peer(address: str, node: str) -> frozenset[Entry]:
    mac = mac_of(address)
    return frozenset({Entry(Kind.NEIGHBOUR, mac, address), Entry(Kind.REMOTE, mac, node), Entry(Kind.PORT, mac)})


class Overlays:
    """The overlay networks of this node. For one thread at a time, within the context of open()."""

    def __init__(self, node_address: str) -> None:
        self._node_address = node_address
        self._underlay: Underlay | None = None
        self._applied: dict[str, tuple[OverlaySpec, Underlay]] = {}  # by network id
        self._devices: dict[str, tuple[OverlaySpec, Underlay, int]] = {}  # with the index of the bridge
        self._entries: dict[str, set[Entry]] = {}  # network id -> what the kernel has, as far as we know
        self._sockets = contextlib.ExitStack()
        self._open_ip: Any = None
        self._dumped_entries: dict[int, set[Entry]] | None = None  # by interface; for this open()
        self._dumped_addresses: dict[int, set[str]] | None = None  # by interface; until forget()

    @contextlib.contextmanager
    def open(self) -> Iterator["Overlays"]:
        """Close the netlink socket at the end: pyroute2's belong to one thread, and apply() runs on changing ones."""
        self._dumped_entries = self._open_ip = None
        with self._sockets:
            yield self

    @property
    def _ip(self) -> Any:
        """The socket, opened at its first use: most changes concern only entries, and need none."""
        if self._open_ip is None:
            self._open_ip = self._sockets.enter_context(IPRoute())
        return self._open_ip

    def forget(self, network_id: str | None = None) -> None:
        """Read one network back from the kernel the next time, or all."""
        self._dumped_entries = self._dumped_addresses = None
        if network_id is None:
            self._devices.clear()
            self._applied.clear()
            self._entries.clear()
            self._underlay = None
        else:
            self._applied.pop(network_id, None)
            self._devices.pop(network_id, None)
            self._entries.pop(network_id, None)

    @property
    def is_damaged(self) -> bool:
        """Whether another program has removed, detached or stopped a device that was set up. Costs little."""
        return not all(
            _is_up(spec.bridge) and _is_up(spec.device) and (DEVICES / spec.bridge / "brif" / spec.device).exists()
            for spec, _, _ in self._devices.values()
        )

    def underlay(self) -> Underlay:
        """The interface with the node's address, else the one of the default route. Raises KernelError."""
        if self._underlay is None:
            with kernel_errors("find the network interface that carries overlay traffic"):
                self._underlay = self._find_underlay()
        return self._underlay

    def _find_underlay(self) -> Underlay:
        family = family_of(self._node_address)
        for entry in self._ip.get_addr(family=family.socket_family):
            if (entry.get_attr("IFA_LOCAL") or entry.get_attr("IFA_ADDRESS")) == self._node_address:
                mtu = self._link(entry["index"]).get_attr("IFLA_MTU")
                return Underlay(self._node_address, entry["index"], mtu, family=family)
        for route in self._ip.get_default_routes(family=family.socket_family):  # of all tables, whichever is asked for
            if route.get_attr("RTA_TABLE") != policy_routes.TABLE:  # ours leads into the ingress network
                return Underlay("", 0, self._link(route.get_attr("RTA_OIF")).get_attr("IFLA_MTU"), family=family)
        raise KernelError(
            f"No network interface has this node's address {self._node_address}, and there is no default route: "
            "give one of this machine's to 'swarm-cli rejoin' (--advertise-address or --data-path-address)."
        )

    # -- networks

    def ensure(self, spec: OverlaySpec, underlay: Underlay) -> None:
        """Create or update the devices, the bridge's addresses and an entry for every peer; delete nothing yet.

        Raises NetworkError.
        """
        with self._forgetting_on_error(spec, "create"):
            if not exists(spec.bridge):  # the engine does not notice, and with live-restore it reattaches no container
                raise KernelError(
                    f"Another program removed the bridge {spec.bridge}: restart the engine (systemctl restart docker), "
                    "and then this node's tasks ('swarm-cli service update --force SERVICE')."
                )
            # The engine may have replaced the bridge.
            devices = (spec.without_peers(), underlay, socket.if_nametoindex(spec.bridge))
            if self._devices.get(spec.network_id) != devices:
                self._applied.pop(spec.network_id, None)
                bridge = self._link(spec.bridge)
                self._ensure_device(spec, underlay, bridge["index"])
                self._ensure_bridge(spec, bridge)
                self._devices[spec.network_id] = devices
            if self._applied.get(spec.network_id) == (spec, underlay):
                return
            device = socket.if_nametoindex(spec.device)
            have = self._entries_now(spec, device)
            if missing := spec.entries - have:
                neighbours.add(device, missing)
                have |= missing

    def prune(self, spec: OverlaySpec, underlay: Underlay) -> None:
        """Delete entries and virtual IPs that are no longer wanted. Call it when DNS and nftables no longer use them.

        Raises KernelError.
        """
        if self._applied.get(spec.network_id) == (spec, underlay):
            return
        with self._forgetting_on_error(spec, "clean up"):
            device = socket.if_nametoindex(spec.device)
            have = self._entries_now(spec, device)
            if extra := have - spec.entries:
                # Deleting an address's old neighbour would delete the one that has replaced it.
                wanted = {*spec.peers, *spec.routed, *spec.ipv6.values(), *spec.return_hops}
                neighbours.delete(device, (e for e in extra if e.kind is not Kind.NEIGHBOUR or e.target not in wanted))
                have -= extra
            bridge = socket.if_nametoindex(spec.bridge)
            present = self._virtual_ips(bridge)
            for address in present - spec.virtual_ips:
                with ignoring_not_found():
                    self._ip.addr("del", index=bridge, address=address)
                present.discard(address)
        self._applied[spec.network_id] = (spec, underlay)

    def remove(self, device: str) -> None:
        """Remove the VXLAN device of a network that the engine does not have. Raises KernelError.

        Its bridge goes, too: the engine leaves that behind when it fails to create a network.
        """
        with kernel_errors(f"remove the VXLAN device {device}"):
            for name in filter(exists, (naming.bridge_of(device), device)):
                self._ip.link("del", index=socket.if_nametoindex(name))

    def devices(self) -> set[str]:
        """The names of all VXLAN devices that the worker created, wanted or not. Raises KernelError."""
        with kernel_errors("list the VXLAN devices"):
            names = (name for _, name in socket.if_nameindex() if name.startswith(naming.VXLAN_PREFIX))
            return {name for name in names if _vxlan_settings(self._link(name)) is not None}

    # -- devices

    def _ensure_device(self, spec: OverlaySpec, underlay: Underlay, bridge: int) -> None:
        link = self._link(spec.device) if exists(spec.device) else None
        if link is not None and not _is_as_wanted(link, spec, underlay):
            self._ip.link("del", index=link["index"])
            link = None
        if link is None:
            self._create_device(spec, underlay)
            link = self._link(spec.device)
            self._entries[spec.network_id] = set()
        index: int = link["index"]
        if link.get_attr("IFLA_MASTER") != bridge:  # a port that joins a bridge starts without entries there
            self._ip.link("set", index=index, master=bridge)
            self._entries.pop(spec.network_id, None)
            self._dumped_entries = None
        if (link.get_attr("IFLA_MTU"), link["state"]) != (spec.device_mtu, "up"):
            self._ip.link("set", index=index, mtu=spec.device_mtu, state="up")
        self._ip.brport("set", index=index, learning=0, unicast_flood=0)
        if underlay.is_tunnel:
            merge_tunnelled_segments(spec.device)

    def _create_device(self, spec: OverlaySpec, underlay: Underlay) -> None:
        where: dict[str, str | int] = {"vxlan_link": underlay.index}
        if underlay.family is IPV6 and not underlay.is_tunnel:
            where["vxlan_local6"] = underlay.address or "::"
        elif underlay.address:
            where["vxlan_local"] = underlay.address
        self._ip.link(
            "add",
            ifname=spec.device,
            kind="vxlan",
            vxlan_id=spec.vni,
            vxlan_port=spec.vxlan_port,
            vxlan_learning=False,
            vxlan_proxy=True,
            **where,
        )

    def _ensure_bridge(self, spec: OverlaySpec, bridge: Any) -> None:
        index = bridge["index"]
        if bridge.get_attr("IFLA_ADDRESS") != mac_of(spec.gateway):  # Docker chose a random one
            self._ip.link("set", index=index, address=mac_of(spec.gateway))
        if not _is_up(spec.bridge):
            self._ip.link("set", index=index, state="up")
        if any((DEVICES / spec.bridge / "bridge" / option).read_text() == "0\n" for option in _BRIDGE_OPTIONS):
            options = (word for option in _BRIDGE_OPTIONS for word in (option, "1"))
            run(["ip", "link", "set", spec.bridge, "type", "bridge", *options])  # pyroute2 cannot
        present = self._virtual_ips(index)
        for address in spec.virtual_ips - present:
            self._ip.addr("replace", index=index, address=address, **(_IPV6_VIRTUAL_IP if ":" in address else {}))
            present.add(address)
        if spec.local:
            self._ensure_hairpins(spec)

    def _ensure_hairpins(self, spec: OverlaySpec) -> None:
        """Let packets leave by the port they came from: a container may be an endpoint of the service that it calls.

        This precedes each change of a local endpoint.  A netlink dump would decode all interfaces of the node, and fail
        when one comes or goes meanwhile.
        """
        for port in (DEVICES / spec.bridge / "brif").iterdir():
            # The container may end meanwhile.
            with contextlib.suppress(OSError), ignoring_not_found():
                if port.name != spec.device and (port / "hairpin_mode").read_text() == "0\n":
                    self._ip.brport("set", index=socket.if_nametoindex(port.name), mode=1)

    def _virtual_ips(self, bridge: int) -> set[str]:
        if self._dumped_addresses is None:
            self._dumped_addresses = {}
            for entry in self._ip.get_addr():
                if entry["prefixlen"] == _HOST_PREFIX_LENGTHS.get(entry["family"]):
                    self._dumped_addresses.setdefault(entry["index"], set()).add(entry.get_attr("IFA_ADDRESS"))
        return self._dumped_addresses.setdefault(bridge, set())

    def _link(self, interface: str | int) -> Any:
        """An interface, by name or index, with all that the kernel tells about it."""
        key = "ifname" if isinstance(interface, str) else "index"
        return self._ip.link("get", **{key: interface})[0]

    # -- entries

    def _entries_now(self, spec: OverlaySpec, device: int) -> set[Entry]:
        """The device's entries. The caller keeps the set up to date with its own changes."""
        if spec.network_id not in self._entries:
            if self._dumped_entries is None:
                self._dumped_entries = neighbours.dump()
            self._entries[spec.network_id] = self._dumped_entries.get(device, set())
        return self._entries[spec.network_id]

    @contextlib.contextmanager
    def _forgetting_on_error(self, spec: OverlaySpec, verb: str) -> Iterator[None]:
        """Raise KernelError for the kernel's errors, and read the network back after one."""
        try:
            with kernel_errors(f"{verb} the overlay network on the bridge {spec.bridge}"):
                yield
        except KernelError:
            self.forget(spec.network_id)
            raise


def _is_up(interface: str) -> bool:
    try:
        return bool(int((DEVICES / interface / "flags").read_text(), 16) & _IFF_UP)
    except OSError:  # it is gone
        return False


def _vxlan_settings(link: Any) -> Any:
    """None for another kind of interface."""
    info = link.get_attr("IFLA_LINKINFO")
    return info.get_attr("IFLA_INFO_DATA") if info and info.get_attr("IFLA_INFO_KIND") == "vxlan" else None


def _is_as_wanted(link: Any, spec: OverlaySpec, underlay: Underlay) -> bool:
    data = _vxlan_settings(link)
    if data is None:
        return False
    have = (
        data.get_attr("IFLA_VXLAN_ID"),
        data.get_attr("IFLA_VXLAN_PORT"),
        data.get_attr("IFLA_VXLAN_LOCAL") or data.get_attr("IFLA_VXLAN_LOCAL6") or "",
        data.get_attr("IFLA_VXLAN_LINK") or 0,
        data.get_attr("IFLA_VXLAN_LEARNING"),
        data.get_attr("IFLA_VXLAN_PROXY"),
    )
    return have == (spec.vni, spec.vxlan_port, underlay.address, underlay.index, 0, 1)
