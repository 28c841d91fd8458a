"""A trace finds the addresses that the container would, and reads only the container's own files."""

import os
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path

import dns.message
import dns.rcode
import dns.rrset
import pytest
from swarm_worker.net.trace.lookup import look_up
from swarm_worker.rpc.namespaces import read_etc

RECORDS = {"db.": "10.0.0.1", "db.corp.": "10.0.0.2", "wiki.corp.": "10.0.0.3"}


class Answering(socketserver.DatagramRequestHandler):
    def handle(self) -> None:
        answer = dns.message.make_response(dns.message.from_wire(self.rfile.read()))
        name = str(answer.question[0].name)
        if name in RECORDS:
            answer.answer.append(dns.rrset.from_text(name, 1, "IN", "CNAME", "real."))
            answer.answer.append(dns.rrset.from_text("real.", 1, "IN", "A", RECORDS[name]))
            answer.additional.append(dns.rrset.from_text("ns.", 1, "IN", "A", "10.9.9.9"))
        else:
            answer.set_rcode(dns.rcode.NXDOMAIN)
        self.wfile.write(answer.to_wire())


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    with socketserver.UDPServer(("127.0.0.1", 0), Answering) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server.server_address[1]
        server.shutdown()


@pytest.mark.parametrize(
    ("name", "ndots", "addresses"),
    [("db", 0, ["10.0.0.1"]), ("db", 1, ["10.0.0.2"]), ("wiki", 0, ["10.0.0.3"]), ("wiki.", 0, [])],
)
def test_search_domains_and_a_dead_first_server(port: int, name: str, ndots: int, addresses: list[str]) -> None:
    conf = f"nameserver 127.0.0.2\nnameserver 127.0.0.1\nsearch {'x' * 300} corp\noptions ndots:{ndots}\n"
    found = look_up(name, "10.1.1.1 other # db", conf, ipv6=False, port=port)
    assert (found.addresses, found.source, found.silent_servers) == (addresses, "127.0.0.1", ["127.0.0.2"])


def test_the_hosts_file_comes_first(port: int) -> None:
    hosts = "10.1.1.1 other DB\nfd00:0::1 db\nnonsense db\n"
    assert look_up("db", hosts, "", ipv6=False, port=port).addresses == ["10.1.1.1"]
    assert look_up("db", hosts, "", ipv6=True, port=port).addresses == ["fd00::1"]


def test_links_and_pipes_of_a_container_are_not_read(tmp_path: Path) -> None:
    (etc := tmp_path / "etc").mkdir()
    (etc / "hosts").write_text("text")
    (etc / "link").symlink_to(etc / "hosts")
    os.mkfifo(etc / "pipe")
    (etc / "etc").symlink_to(etc)
    assert [read_etc(tmp_path, name) for name in ("hosts", "link", "pipe", "none")] == ["text", "", "", ""]
    assert read_etc(etc, "hosts") == ""
