"""The answers to queries: from the zones at once; from elsewhere, when it has answered."""

import asyncio
from itertools import count

from swarm_worker.net.dns import wire
from swarm_worker.net.dns.upstream import Upstream
from swarm_worker.net.dns.zones import Lookup, Verdict, Zones

_SECOND_DELAY_S = 0.5  # how long the second resolver of a client lets the first one answer
_TTL_S = 1  # short enough for changes to show soon, long enough to spare us the queries of a client's busy loop


class Responder:
    """Answers the queries of the node's containers."""

    def __init__(self, upstream: Upstream) -> None:
        self.zones = Zones({}, {})
        self.given: dict[str, set[str]] = {}  # the virtual IPs that each of the node's tasks was given, by its address
        self._upstream = upstream
        # One for each type: clients ask for A and AAAA at once, and would skip every other address.
        self._turns = {qtype: count() for qtype in (wire.A, wire.AAAA, wire.ANY)}

    def load(self, zones: Zones) -> None:
        """Answer from these zones, and forget the clients and virtual IPs that they lack."""
        self.zones = zones
        self.given = {key: given & zones.virtual_ips for key, given in self.given.items() if key in zones.clients}

    def answer_now(self, query: wire.Query, gateway: str, client: str, *, tcp: bool) -> bytes | None:
        """The answer to a query that `client` sent to `gateway`; None when it takes `answer_later`."""
        if query.opcode != 0:
            return wire.status(query, wire.NOTIMP)
        found = self.zones.find(gateway, client, query.name, ipv6=query.qtype == wire.AAAA)
        if found.verdict is Verdict.REFUSED:
            return wire.status(query, wire.REFUSED)
        if not found.is_certain:
            return None
        if found.verdict is Verdict.FOREIGN:
            return self._upstream.cached(query, found.name_servers, tcp=tcp)
        self._note_given(client, found)
        return self._from_zones(query, found, tcp=tcp)

    async def answer_later(self, query: wire.Query, gateway: str, client: str, *, tcp: bool) -> bytes:
        """The answer to a query for which others have to be asked, or given the time to answer."""
        found = self.zones.find(gateway, client, query.name, ipv6=query.qtype == wire.AAAA)
        if not found.is_certain:  # the client's own resolver is another node's, or does not know its task yet
            await asyncio.sleep(_SECOND_DELAY_S)
            found = self.zones.find(gateway, client, query.name, ipv6=query.qtype == wire.AAAA)
        if found.verdict is Verdict.FOREIGN:
            answer = await self._forward(query, found, client, tcp=tcp)
        else:
            self._note_given(client, found)
            answer = self._from_zones(query, found, tcp=tcp)
        if not found.is_certain and wire.code(answer) == wire.NXDOMAIN:
            return wire.status(query, wire.REFUSED)  # only the client's own resolver knows all of its networks
        return answer

    def _note_given(self, client: str, found: Lookup) -> None:
        virtual_ips = self.zones.virtual_ips.intersection(found.addresses)
        if virtual_ips and client in self.zones.clients:
            self.given.setdefault(client, set()).update(virtual_ips)

    async def _forward(self, query: wire.Query, found: Lookup, client: str, *, tcp: bool) -> bytes:
        own = self.zones.gateways
        # A query from the node itself comes from a forwarder whose upstream we are: forwarding it would loop.
        answer = None if client in own else await self._upstream.forward(query, own, found.name_servers, tcp=tcp)
        return answer or wire.status(query, wire.SERVFAIL)

    def _from_zones(self, query: wire.Query, found: Lookup, *, tcp: bool) -> bytes:
        if found.verdict is Verdict.REFUSED:
            return wire.status(query, wire.REFUSED)
        if found.verdict is Verdict.UNKNOWN:
            return wire.status(query, wire.NXDOMAIN)
        if found.verdict is Verdict.POINTER and query.qtype in (wire.PTR, wire.ANY):
            return wire.pointer(query, found.pointer, _TTL_S)
        limit_bytes = wire.MAX_MESSAGE_SIZE_BYTES if tcp else query.udp_size_bytes
        if found.verdict is Verdict.PORTS and query.qtype in (wire.SRV, wire.ANY):
            return wire.ports(query, found.ports, _TTL_S, limit_bytes)
        if found.verdict is Verdict.ANSWER and query.qtype in self._turns:
            # Clients use the first address: each answer begins with another one.
            start = next(self._turns[query.qtype]) % max(len(found.addresses), 1)
            rotated = [*found.addresses[start:], *found.addresses[:start]]
            return wire.addresses(query, rotated, _TTL_S, limit_bytes)
        return wire.status(query, wire.NOERROR)  # the name exists, but has no record of this type
