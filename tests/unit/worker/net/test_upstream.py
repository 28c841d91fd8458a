"""Name servers of the outside world on loopback: some answer, some are silent, some are not there."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest
from swarm_worker.net.dns import wire
from swarm_worker.net.dns.upstream import Upstream

from tests.ports import free_port

SOA = "example.com. 900 IN SOA ns.example.com. root.example.com. 1 7200 900 1209600 30"


class Server(asyncio.DatagramProtocol):
    """Answers with 192.0.2.7 and a TTL of 60 s while `code` is NOERROR; None: not at all."""

    def __init__(self, code: dns.rcode.Rcode | None = dns.rcode.NOERROR) -> None:
        self.code = code
        self.asked = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: object) -> None:
        self.asked += 1
        answer = dns.message.make_response(dns.message.from_wire(data))
        if self.code is None:
            return
        answer.set_rcode(self.code)
        if self.code == dns.rcode.NOERROR:
            answer.answer = [dns.rrset.from_text(answer.question[0].name, 60, "IN", "A", "192.0.2.7")]
        elif self.code == dns.rcode.NXDOMAIN:
            name, ttl, _, _, *data_of_soa = SOA.split()
            answer.authority = [dns.rrset.from_text(name, int(ttl), "IN", "SOA", " ".join(data_of_soa))]
        self.transport.sendto(answer.to_wire(), addr)  # type: ignore[attr-defined]


class World:
    """Up to three servers, and an upstream that knows them."""

    def __init__(self, folder: Path) -> None:
        self.now = 0.0
        self.port = free_port("127.0.54.1")
        self.resolv_conf = folder / "resolv.conf"
        self.upstream = Upstream(self.resolv_conf, self.port, lambda: self.now)
        self._transports: list[asyncio.BaseTransport] = []

    async def serve(self, *servers: Server | None) -> None:
        """Start them; None is an address where none runs."""
        for number, server in enumerate(servers, start=1):
            if server:
                await self._start(server, f"127.0.54.{number}")
        self.resolv_conf.write_text("".join(f"nameserver 127.0.54.{n}\n" for n in range(1, len(servers) + 1)))

    async def _start(self, server: Server, address: str) -> None:
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: server, local_addr=(address, self.port))
        self._transports.append(transport)

    async def ask(self, name: str = "example.com") -> dns.message.Message | None:
        query = wire.parse(dns.message.make_query(name, "A").to_wire())
        answer = self.upstream.cached(query, None, tcp=False) or await self.upstream.forward(query, (), None, tcp=False)
        assert answer is None or answer[:2] == query.packet[:2]
        return dns.message.from_wire(answer) if answer else None

    def close(self) -> None:
        for transport in self._transports:
            transport.close()


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    made = World(tmp_path)
    yield made
    made.close()


def code(answer: dns.message.Message | None) -> dns.rcode.Rcode | None:
    return answer.rcode() if answer else None


@pytest.mark.long
@pytest.mark.parametrize("first", [None, Server(None), Server(dns.rcode.SERVFAIL), Server(dns.rcode.REFUSED)])
async def test_another_server_answers_for_one_that_does_not(world: World, first: Server | None) -> None:
    await world.serve(first, Server())
    assert code(await world.ask()) == dns.rcode.NOERROR


@pytest.mark.long
async def test_a_silent_server_is_not_asked_first_again(world: World) -> None:
    silent, well = Server(None), Server()
    await world.serve(silent, well)
    await world.ask("a.example.com")
    asked = silent.asked
    for name in "bcdef":
        await world.ask(f"{name}.example.com")
    assert (silent.asked, well.asked) == (asked, 6)


async def test_a_failure_is_passed_on_when_all_servers_fail(world: World) -> None:
    await world.serve(Server(dns.rcode.SERVFAIL), None)
    assert code(await world.ask()) == dns.rcode.SERVFAIL


async def test_answers_are_kept_for_as_long_as_they_hold(world: World) -> None:
    server = Server()
    await world.serve(server)
    await world.ask()
    world.now = 59.9
    answer = await world.ask()
    assert answer is not None
    assert (answer.answer[0].ttl, server.asked) == (1, 1)
    world.now = 60
    await world.ask()
    assert server.asked == 2


async def test_that_a_name_does_not_exist_is_kept_for_as_long_as_its_zone_says(world: World) -> None:
    server = Server(dns.rcode.NXDOMAIN)
    await world.serve(server)
    await world.ask()
    world.now = 29
    assert (code(await world.ask()), server.asked) == (dns.rcode.NXDOMAIN, 1)
    world.now = 30
    await world.ask()
    assert server.asked == 2


async def test_failures_are_not_kept_nor_answers_of_earlier_servers(world: World) -> None:
    server = Server(dns.rcode.SERVFAIL)
    await world.serve(server)
    await world.ask()
    server.code = dns.rcode.NOERROR
    assert code(await world.ask()) == dns.rcode.NOERROR
    world.resolv_conf.write_text("nameserver 127.0.54.9\n")
    world.now = 2
    assert await world.ask() is None


async def test_the_cache_is_bounded(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_worker.net.dns.cache._MAX_ANSWERS", 2)
    server = Server()
    await world.serve(server)
    for name in "abcca":
        await world.ask(f"{name}.example.com")
    assert server.asked == 4


async def test_a_forged_answer_is_ignored(world: World) -> None:
    class Forger(Server):
        def datagram_received(self, data: bytes, addr: object) -> None:
            other = dns.message.make_query("other.example", "A", id=int.from_bytes(data[:2], "big"))
            self.transport.sendto(dns.message.make_response(other).to_wire(), addr)  # type: ignore[attr-defined]
            super().datagram_received(data, addr)

    await world.serve(Forger())
    answer = await world.ask()
    assert answer is not None
    assert answer.question[0].name.to_text() == "example.com."
