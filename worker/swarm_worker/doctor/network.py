"""Checks of the machine's addresses and ports, and of the paths between it and other nodes."""

import contextlib
import errno
import json
import re
import shlex
import socket
from base64 import b64encode
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network

from swarm_api.addresses import is_ip, is_ipv6, split_address
from swarm_api.naming import VXLAN_PREFIX
from swarm_api.node_doctor_pb2 import Prober
from swarm_api.node_paths import RESOLV_CONF
from swarm_api.trace_pb2 import Probe

from swarm_worker.doctor.findings import Findings, Machine, Port, failure, listed, ok, warning
from swarm_worker.net.dns.upstream import name_servers
from swarm_worker.net.encryption.support import NEVER, latest_handshakes
from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import family_of
from swarm_worker.net.firewall.ruleset import Ruleset
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.host import has_overlay_devices, interface_addresses, routed_ipv6_subnets, routed_subnets
from swarm_worker.net.trace import lookup, probes

_ANY_NAME = "raftswarm.invalid."  # that it does not exist is an answer, too


def dns(_: Machine) -> Findings:
    """Whether the name servers answer, which containers ask for names outside of the cluster."""
    resolv_conf = RESOLV_CONF.read_text(errors="replace") if RESOLV_CONF.exists() else ""
    edit = f"${{EDITOR:-vi}} {RESOLV_CONF}"
    if not name_servers(resolv_conf, ()):
        yield warning("This machine has no name server, so containers find only the cluster's own names.", edit)
        return
    found = lookup.look_up(_ANY_NAME, "", resolv_conf, ipv6=False)
    if bad := [*found.silent_servers, *([found.source] if found.server_failed else [])]:
        yield warning(f"Lookups of names outside of the cluster fail at {listed(bad)}.", edit)
    yield ok(f"The name server {found.source} answers.")


def address(machine: Machine) -> Findings:
    """Whether the overlays of this machine and of the others can meet."""
    own, theirs = machine.overlay_address, machine.cluster.data_path_address
    if not own:
        yield warning(
            "This machine has no default route: give 'swarm-cli init' an --advertise-address.", "ip -brief address"
        )
    elif not is_ip(own) or (theirs and is_ipv6(own) != is_ipv6(theirs)):
        fitting = [one for one in interface_addresses() if is_ipv6(one) == is_ipv6(theirs)]
        yield failure(
            f"The cluster's overlay traffic uses IPv{6 if is_ipv6(theirs) else 4}, and this machine would use {own}: "
            "give it such an address with --data-path-address.",
            f"swarm-cli rejoin --data-path-address {fitting[0]}"
            if fitting and machine.is_node
            else "ip -brief address",
        )
    overlays = "" if own == machine.address else f", and {own} for overlay traffic"
    yield ok(f"Other nodes use {machine.address}{overlays}.")


def subnets(machine: Machine) -> Findings:
    """Whether an overlay network would hide something that this machine reaches."""
    routes = list(map(ip_network, (*routed_subnets(), *routed_ipv6_subnets())))
    own = [ip_address(one) for one in (machine.address, machine.overlay_address) if is_ip(one)]
    for subnet in map(ip_network, machine.cluster.subnets):
        if hidden := [route for route in routes if route.overlaps(subnet)]:
            yield failure(
                f"The overlay network {subnet} overlaps this machine's route to {listed(hidden)}: remove what has the "
                "route, or create the network again with another --subnet.",
                f"ip -{subnet.version} route show {hidden[0]}",
                only_if=any(one in subnet for one in own),
            )
    if machine.cluster.subnets:
        yield ok("No overlay network overlaps this machine's routes.")


def ports(machine: Machine) -> Findings:
    """Whether another program has one of the cluster's ports."""
    wanted = [(host, Port(number, "tcp")) for host, number in machine.manager_listens_at]
    if machine.web_port:
        wanted.append((machine.manager_listens_at[0][0], machine.web_port))
    if not has_overlay_devices():  # else they may have them; the node reports a device that it cannot make
        anywhere = "::" if is_ipv6(machine.overlay_address) else ""
        wanted += [(anywhere, machine.vxlan_port), (anywhere, machine.wireguard_port)]
    for host, port in wanted:
        if not _is_taken(host, port):
            continue
        holder = _holder(port)
        if machine.is_node and port.protocol == "tcp" and (not holder or holder[2] == _manager_pid(machine)):
            continue
        who, remedy = about_holder(port, *(holder.groups() if holder else ("", "")))
        other = (
            ", or give 'init' or 'join' another with --advertise-address HOST:PORT" if port.protocol == "tcp" else ""
        )
        if port == machine.web_port:
            other = ", or move the web page with 'swarm-cli cluster update --web-port PORT'"
        yield failure(f"Port {port} is taken by {who}: stop it{other}.", remedy, only_if=port.is_needed)
    yield ok(f"No other program has {listed(machine.ports)}.")


def _is_taken(host: str, port: Port) -> bool:
    is_tcp = port.protocol == "tcp"
    with socket.socket(family_of(host).socket_family, socket.SOCK_STREAM if is_tcp else socket.SOCK_DGRAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, is_tcp)  # closed connections do not count
        try:
            probe.bind((host, port.number))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False


def _holder(port: Port) -> re.Match[str] | None:
    """The name and the id of the process that has the port, if it can be seen."""
    with contextlib.suppress(CommandError):
        return re.search(
            r'"([^"]*)",pid=(\d+),fd=\d+\)\)', run(["ss", "-Hlnp", f"--{port.protocol}", f"sport = {port.number}"])
        )
    return None


def _manager_pid(machine: Machine) -> str:
    file = machine.config.manager_pid_file
    return file.read_text().strip() if file.exists() else ""


def about_holder(port: Port, program: str, pid: str) -> tuple[str, str]:
    """What to call the process that has a port, and the remedy. Name and id are empty if it is not known."""
    if program == "dockerd":
        return "Docker Swarm, whose services on this machine end with it", "docker swarm leave --force"
    if program == "systemd":
        return "a socket unit of systemd", f"systemctl list-sockets | grep :{port.number}"
    if pid in ("", "1"):
        return "another program", f"ss -lnp --{port.protocol} sport = {port.number}"
    return f"{program} (process {pid})", f"kill {pid}"


def reachable(machine: Machine) -> Findings:
    """What became of the probes that other nodes sent here."""
    lost: dict[Port, list[str]] = {}
    for prober in machine.probers:
        arrives = {
            Port(n, "tcp"): found == Probe.CONNECTION_ACCEPTED for n, found in sorted(prober.connections.items())
        }
        arrives |= {port: (prober.nonce, port.number) in machine.arrived for port in machine.tunnel_ports}
        for port, has_arrived in arrives.items():
            if not has_arrived and port == machine.wireguard_port and _has_tunnel(prober):
                yield warning(
                    f"{port} is closed to {prober.name}, as behind NAT: only this node can open their tunnel."
                )
            else:
                lost.setdefault(port, []).extend([] if has_arrived else [prober.name])
    for port, names in lost.items():
        if not names or (port.protocol == "tcp" and machine.manager_problem):  # the check `managers` has the cause
            continue
        if _is_unused(machine, port):
            yield failure(
                f"Nothing listens on {port}: this node's manager is starting, or does not run.",
                f"tail {shlex.quote(str(machine.config.manager_log_file))}",
            )
        else:
            where = machine.address if port.protocol == "tcp" else machine.overlay_address
            yield failure(
                f"{port} on {where} is not reachable from {listed(names)}: open it in every firewall on the way, "
                "security groups and NAT included.",
                _show_suspects() or f"tcpdump -ni any {port.protocol} port {port.number}",
            )
    yield from _translated(machine)
    if arrived := [port for port, names in lost.items() if not names]:
        yield ok(f"Probes of {listed(arrived)} arrive from {listed(prober.name for prober in machine.probers)}.")


def _is_unused(machine: Machine, port: Port) -> bool:
    """Return whether this is a port of the node's manager on which nothing listens."""
    if not machine.is_node or port.protocol != "tcp":
        return False
    return any(number == port.number and not _is_taken(host, port) for host, number in machine.manager_listens_at)


def _translated(machine: Machine) -> Findings:
    for prober in machine.probers:
        source = machine.arrived.get((prober.nonce, machine.vxlan_port.number), prober.data_path_address)
        if source != prober.data_path_address:
            yield failure(
                f"Overlay packets of {prober.name} come from {source}, not {prober.data_path_address}, and are "
                "dropped: only encrypted networks pass NAT (run the remedy on a manager).",
                "swarm-cli cluster update --overlay-encryption on",
            )


def _has_tunnel(prober: Prober) -> bool:
    with contextlib.suppress(CommandError):  # this node is in no encrypted network
        return latest_handshakes().get(b64encode(prober.overlay_key).decode(), NEVER) != NEVER
    return False


def _show_suspects() -> str:
    tables = dict.fromkeys(chain.rpartition(" ")[0] for chain in Ruleset().dropping_chains())
    return "; ".join(f"nft list table {table}" for table in tables)


def mtu(machine: Machine) -> Findings:
    """Whether the largest packets that this machine sends reach other nodes."""
    others = {prober.data_path_address: prober.name for prober in machine.probers}
    if not others:  # on such a path a TLS handshake hangs, too, so this must work without any answer of a manager
        others = {str(socket.getaddrinfo(*at)[0][4][0]): at[0] for at in map(split_address, machine.managers)}
    yield from _oversized_containers(others)
    if not others:
        return
    with ThreadPoolExecutor(len(others)) as threads:
        found = dict(zip(others, threads.map(probes.ping, others), strict=True))
    if silent := [others[one] for one, probe in found.items() if not probe.largest_ping_bytes]:
        yield warning(f"The path MTU to {listed(silent)} is not known, because no ping is answered: let ICMP pass.")
    if narrow := {one: probe for one, probe in found.items() if 0 < probe.largest_ping_bytes < probe.mtu}:
        probe = min(narrow.values(), key=lambda one: one.largest_ping_bytes)
        routes = dict.fromkeys(map(_route_to, narrow))
        yield failure(
            f"The path to {listed(others[one] for one in narrow)} carries packets of {probe.largest_ping_bytes} bytes, "
            f"but loses those of {probe.mtu}: lower the MTU of the route, also in the network configuration.",
            " && ".join(f"ip route replace {route} mtu {probe.largest_ping_bytes}" for route in routes),
        )
    yield ok(f"Packets of {min(probe.mtu for probe in found.values())} bytes reach {listed(others.values())}.")


def _route_to(address: str) -> str:
    """The route that leads there, as `ip route` takes it."""
    route = json.loads(run(["ip", "-json", "route", "get", "fibmatch", address]))[0]
    words = {"gateway": "via", "dev": "dev", "prefsrc": "src", "metric": "metric"}
    destination = "::/0" if route["dst"] == "default" and is_ipv6(address) else route["dst"]
    return " ".join([destination, *(f"{word} {route[key]}" for key, word in words.items() if key in route)])


def _oversized_containers(others: Iterable[str]) -> Findings:
    """The engine keeps a network's MTU, and a bridge silently drops what is too large for its VXLAN device."""
    links = json.loads(run(["ip", "-json", "link", "show"]))
    ports = [link for link in links if "master" in link]
    devices = [port for port in ports if port["ifname"].startswith(VXLAN_PREFIX)]
    fits = {device["master"]: device["mtu"] for device in devices}
    if (excess := max((port["mtu"] - fits.get(port["master"], port["mtu"]) for port in ports), default=0)) > 0:
        commands = []
        for route in dict.fromkeys(map(_route_to, others)):
            name = route.partition(" dev ")[2].partition(" ")[0]
            now = next(link["mtu"] for link in links if link["ifname"] == name)
            commands += [f"ip route replace {route} mtu {now}", f"ip link set {name} mtu {now + excess}"]
        commands += [f"ip link set {device['ifname']} mtu {device['mtu'] + excess}" for device in devices]
        yield failure(
            f"The node's interface has a smaller MTU than its networks were made for, so they lose large packets: "
            f"raise it by {excess} and limit its routes instead, or have the node leave and join again.",
            " && ".join(dict.fromkeys(commands)),
        )
