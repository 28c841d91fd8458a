"""Compares what a path needs with what the kernel has: devices, entries, addresses, rules.  Raises NetworkError."""

import socket
from typing import Any

from swarm_api import naming
from swarm_api.addresses import is_ip
from swarm_api.trace_pb2 import InspectPathEndRequest, PathEnd, PathEndState, VirtualIpState
from swarm_api.tunnel_addresses import tunnel_address

from swarm_worker.net.families import IPV4, family_of
from swarm_worker.net.firewall import forwarding, guard, virtual_ips
from swarm_worker.net.firewall.ruleset import Ruleset, words_in
from swarm_worker.net.kernel import neighbours
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.neighbours import Entry, Kind
from swarm_worker.net.kernel.netlink import IPRoute, exists, kernel_errors
from swarm_worker.net.kernel.sysctl import filters_packets
from swarm_worker.net.plan import mac_of


def virtual_ip_state(network_id: str, address: str) -> VirtualIpState:
    """Where this node sends connections to a virtual IP."""
    bridge, state = naming.bridge_name(network_id), VirtualIpState()
    ruleset = Ruleset()
    for services in ruleset.find("map", table=virtual_ips.TABLE, name="services"):
        for key, verdict in services.get("elem", ()):
            if key["concat"] == [bridge, address]:
                rules = ruleset.find("rule", table=virtual_ips.TABLE, chain=verdict["jump"]["target"])
                state.targets.extend(sorted(set(filter(is_ip, words_in(rules)))))
    link = _link_with(address)
    if link is None or link.get_attr("IFLA_IFNAME") != bridge:
        state.missing.append(f"the address {address} on the bridge {bridge}")
    if not filters_packets(bridge, family := family_of(address)):
        state.missing.append(
            f"the setting nf_call_{family.iptables} of the bridge {bridge}, or the module br_netfilter"
        )
    return state


def node_state(request: InspectPathEndRequest) -> PathEndState:
    """The node's part of a path's end: its tunnel and its rules."""
    ruleset, peer = Ruleset(), request.peer
    state = PathEndState(dropping_chains=ruleset.dropping_chains())
    traced = family_of(peer.address)
    for family, table in ((IPV4, guard.TABLE), (traced, forwarding.TABLE), (traced, virtual_ips.TABLE)):
        if not ruleset.find("rule", family=family.nft, table=table):
            state.missing_in_rules.append(f"the rules of the table {family.nft} {table}")
    if peer.gateway != request.own.gateway:
        remote = tunnel_address(peer.gateway) if request.encrypted else peer.node_address
        state.missing_in_tunnel.extend(_missing_devices(request) or _missing_entries(request, remote))
        if remote not in words_in(ruleset.find("set", table=guard.TABLE, name="nodes")):
            state.missing_in_rules.append(f"the other node in the table {guard.TABLE}")
    return state


def missing_in_container(end: PathEnd) -> list[str]:
    """What the container lacks in whose network namespace this is called."""
    link = _link_with(end.address)
    if link is None or link["state"] != "up":
        return [f"an interface that is up and has the address {end.address}"]
    mac = mac_of(end.ipv4_address)
    return [] if link.get_attr("IFLA_ADDRESS") == mac else [f"the MAC address {mac}"]


def _link_with(address: str) -> Any:
    """The interface that has this address, or None."""
    with kernel_errors("list the addresses"), IPRoute() as ip:
        indexes = [entry["index"] for entry in ip.get_addr() if entry.get_attr("IFA_ADDRESS") == address]
        return ip.link("get", index=indexes[0])[0] if indexes else None


def _missing_devices(request: InspectPathEndRequest) -> list[str]:
    names = [naming.bridge_name(request.network_id), naming.vxlan_name(request.network_id)]
    if request.encrypted:
        names.append(naming.WIREGUARD_DEVICE)
    with kernel_errors("list the devices"), IPRoute() as ip:
        working = {name for name in names if exists(name) and ip.link("get", ifname=name)[0]["state"] == "up"}
    return [f"a device {name} that is up" for name in names if name not in working]


def _missing_entries(request: InspectPathEndRequest, remote: str) -> list[str]:
    address, mac = request.peer.address, mac_of(request.peer.ipv4_address)
    device = naming.vxlan_name(request.network_id)
    needed = {
        Entry(Kind.NEIGHBOUR, mac, address): f"the neighbour entry for {address} on {device}",
        Entry(Kind.REMOTE, mac, remote): f"the FDB entry for {address} ({mac}) on {device}",
        Entry(Kind.PORT, mac): f"the bridge's FDB entry for {address} ({mac})",
    }
    with kernel_errors(f"list the entries of {device}"):
        present = neighbours.dump().get(socket.if_nametoindex(device), set())
    missing = [phrase for entry, phrase in needed.items() if entry not in present]
    if request.encrypted and f"{remote}/32" not in run(["wg", "show", naming.WIREGUARD_DEVICE, "allowed-ips"]).split():
        missing.append("the other node's WireGuard key")
    return missing
