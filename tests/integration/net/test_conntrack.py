"""Which tracked connections are cut, as `conntrack` sees it, each test in a network namespace of its own."""

import re
import socket
from collections import Counter
from collections.abc import Iterable, Iterator

import pytest
from swarm_worker.net.families import IPV4, IPV6, Family
from swarm_worker.net.kernel import conntrack
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.raw_netlink import RawNetlink, attributes

from tests.integration.net.test_netlink import _own_network, ip  # noqa: F401

pytestmark = [pytest.mark.integration, pytest.mark.parametrize("family", [IPV4, IPV6], ids=["IPv4", "IPv6"])]
PREFIXES = {IPV4: "127.1.0.", IPV6: "fd00:1::"}
VIRTUAL_IP = 100
DUMP = RawNetlink.dump
RULES = """
table inet test {
  chain output {
    type nat hook output priority -100;
    ip daddr 127.1.0.100 dnat ip to 127.1.0.1
    ip6 daddr fd00:1::100 dnat ip6 to fd00:1::1
  }
}
"""
# Linux before 5.8 ignores the filter, as every kernel does an attribute that it does not know.
OTHER_KERNELS = {"ignores": ("_FILTER", 1000), "refuses": ("_BY_SOURCE", 1 << 30)}


@pytest.fixture(autouse=True)
def _tracking(_own_network: None) -> None:  # noqa: F811
    ip("-6 route add local fd00:1::/64 dev lo")
    run(["nft", "-f", "-"], RULES)


def inverted_dump(table: RawNetlink, kind: int, body: bytes) -> Iterator[bytes]:
    """What many versions of Linux do with a filter for an IPv6 address: they leave out the entries that match."""
    header = body[:4]
    matching = list(DUMP(table, kind, body)) if body != header else []
    unwanted = {attributes(entry, 4)[conntrack._REPLY] for entry in matching}
    return (
        entry for entry in list(DUMP(table, kind, header)) if attributes(entry, 4)[conntrack._REPLY] not in unwanted
    )


@pytest.fixture(params=["this", "inverts", *OTHER_KERNELS])
def kernel(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    if request.param == "inverts":
        monkeypatch.setattr(RawNetlink, "dump", inverted_dump)
    elif request.param in OTHER_KERNELS:
        monkeypatch.setattr(conntrack, *OTHER_KERNELS[request.param])
    conntrack._filter_works.cache_clear()
    yield request.param
    conntrack._filter_works.cache_clear()


@pytest.fixture
def walks(kernel: str, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """How many entries each walk of the table has given."""
    counts: list[int] = []
    dump = RawNetlink.dump

    def counted(table: RawNetlink, kind: int, body: bytes) -> Iterator[bytes]:
        counts.append(0)
        for entry in dump(table, kind, body):
            counts[-1] += 1
            yield entry

    monkeypatch.setattr(RawNetlink, "dump", counted)
    return counts


def connect(family: Family, hosts: Iterable[int], count: int) -> None:
    with socket.socket(family.socket_family, socket.SOCK_DGRAM) as client:
        for host in hosts:
            for port in range(count):
                client.sendto(b"", (f"{PREFIXES[family]}{host}", 2000 + port))


def cut(family: Family, hosts: Iterable[int]) -> None:
    conntrack.cut(family, {f"{PREFIXES[family]}{host}": f"{PREFIXES[family]}99" for host in hosts})


def asked(family: Family) -> Counter[int]:
    """The number of connections to each host."""
    listing = run(["conntrack", "-L", "-p", "udp", "-f", "ipv4" if family is IPV4 else "ipv6"])
    targets = (re.findall(r"dst=(\S+)", line)[0] for line in listing.splitlines())
    return Counter(int(target.removeprefix(PREFIXES[family])) for target in targets)


@pytest.mark.parametrize("others", [0, 5])
@pytest.mark.usefixtures("kernel")
def test_only_the_connections_of_the_endpoint_are_cut(family: Family, others: int) -> None:
    connect(family, [1, VIRTUAL_IP], 3)
    connect(family, [2], others)
    assert asked(family) == +Counter({1: 3, VIRTUAL_IP: 3, 2: others})
    cut(family, [1])
    assert asked(family) == +Counter({2: others})


def test_endpoints_cost_a_walk_each_only_while_these_are_few_and_filtered(
    family: Family, kernel: str, walks: list[int]
) -> None:
    connect(family, range(1, 31), 2)
    connect(family, [50], 16_000)
    cut(family, [1])  # it tries the filter first

    walks.clear()
    cut(family, [2, 3])
    is_one_plain_walk = [count > 16_000 for count in walks if count] == [True]
    if kernel != "this":
        assert is_one_plain_walk
    elif family is IPV4:
        assert walks == [2, 2]
    else:  # many versions of Linux filter these addresses wrongly
        assert walks == [2, 2] or is_one_plain_walk

    walks.clear()
    cut(family, range(4, 31))
    assert len(walks) == 1
    assert asked(family) == {50: 16_000}
