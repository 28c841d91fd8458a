"""Looks a name up as glibc does: in /etc/hosts, then at the servers of /etc/resolv.conf, with its search domains."""

import asyncio
import re
from collections.abc import Iterator
from ipaddress import ip_address

from swarm_api.addresses import is_ip, is_ipv6
from swarm_api.trace_pb2 import NameLookup

from swarm_worker.net.dns import wire
from swarm_worker.net.dns.exchange import Exchanges

_MAX_SERVERS, _MAX_DOMAINS = 3, 6
_TIMEOUT_S = 5.0
_NDOTS = re.compile(r"^options.*\sndots:([0-9]{1,2})", re.MULTILINE)


def look_up(name: str, hosts: str, resolv_conf: str, *, ipv6: bool, port: int = 53) -> NameLookup:
    """The addresses of one IP version that a name has where the two files have these contents."""
    listed = (first for first, *names in _lines(hosts) if name.lower() in names and is_ip(first))
    if addresses := [str(ip_address(address)) for address in listed if is_ipv6(address) == ipv6]:
        return NameLookup(addresses=addresses, source="/etc/hosts")
    servers = [words[1] for words in _lines(resolv_conf) if words[0] == "nameserver" and is_ip(words[1])]
    found = NameLookup()
    for candidate in _candidates(name, resolv_conf):
        try:
            query = wire.question(candidate, wire.AAAA if ipv6 else wire.A)
        except wire.MalformedPacketError:
            continue  # because of its search domain
        asyncio.run(_ask(Exchanges(port, _TIMEOUT_S), servers[:_MAX_SERVERS] or ["127.0.0.1"], query, found))
        if found.addresses:
            break
    return found


def _lines(text: str) -> Iterator[list[str]]:
    """The words of each line that has at least two."""
    return (words for line in text.lower().splitlines() if len(words := line.partition("#")[0].split()) > 1)


def _candidates(name: str, resolv_conf: str) -> list[str]:
    if name.endswith("."):
        return [name]
    searches = [words[1:] for words in _lines(resolv_conf) if words[0] in ("search", "domain")]
    searched = [f"{name}.{domain}" for domain in searches[-1][:_MAX_DOMAINS]] if searches else []
    ndots = _NDOTS.search(resolv_conf)
    return [name, *searched] if name.count(".") >= (int(ndots[1]) if ndots else 1) else [*searched, name]


async def _ask(exchanges: Exchanges, servers: list[str], query: wire.Query, found: NameLookup) -> None:
    """Ask one server after the other until one knows, and note in `found` what they say."""
    for server in servers:
        if server in found.silent_servers:
            continue
        answer = await exchanges.ask([server], query, tcp=False)
        if answer is None:
            found.silent_servers.append(server)
            continue
        if wire.is_truncated(answer):
            answer = await exchanges.ask([server], query, tcp=True) or answer
        found.source, found.server_failed = server, wire.code(answer) not in (wire.NOERROR, wire.NXDOMAIN)
        if not found.server_failed:
            found.addresses.extend(wire.addresses_in(answer))
            return
