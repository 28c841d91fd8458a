"""HOST:PORT: one way to read, complete and write it."""

import socket

import pytest
from swarm_api.addresses import (
    AddressError,
    api_address,
    complete_address,
    join_address,
    on_all_interfaces,
    outgoing_address,
    raft_address,
    split_address,
)


@pytest.mark.parametrize(
    ("address", "parts"),
    [
        ("10.0.0.1:2377", ("10.0.0.1", 2377)),
        ("[fd00::1]:1", ("fd00::1", 1)),
        ("n-1.lan:65535", ("n-1.lan", 65535)),
    ],
)
def test_an_address_and_its_parts(address: str, parts: tuple[str, int]) -> None:
    assert split_address(address) == parts
    assert join_address(*parts) == address


@pytest.mark.parametrize(
    "text",
    [
        "",
        "10.0.0.1",
        ":2377",
        "h:x",
        "h:0",
        "h:65536",
        "h:-1",
        "h:٣",
        "fd00::1",
        "[h]:1",
        "[fd00::1]",
        "http://h:1",
        "a b:1",
    ],
)
def test_what_is_not_one_is_refused(text: str) -> None:
    with pytest.raises(AddressError, match=r"^must (be HOST:PORT|have a port)"):
        split_address(text)


@pytest.mark.parametrize(
    ("text", "whole"),
    [
        ("10.0.0.1", "10.0.0.1:2377"),
        (" 10.0.0.1:99 ", "10.0.0.1:99"),
        ("node1", "node1:2377"),
        ("[fd00::1]:99", "[fd00::1]:99"),
        ("[fd00::1]", "[fd00::1]:2377"),
        ("fd00::1", "[fd00::1]:2377"),
    ],
)
def test_a_port_is_added_where_there_is_none(text: str, whole: str) -> None:
    assert complete_address(text) == whole


@pytest.mark.parametrize("text", ["", ":2377", "a:b", "a:0", "a:65535", "a:99999", "http://a:1", "fd00::1:99999"])
def test_what_a_person_mistypes_is_refused(text: str) -> None:
    with pytest.raises(AddressError):
        complete_address(text)


def test_the_way_out_has_an_address() -> None:
    assert outgoing_address("127.0.0.1", 9) == "127.0.0.1"
    with pytest.raises(socket.gaierror):
        outgoing_address("no-such-host.invalid")


@pytest.mark.parametrize(("api", "raft"), [("10.0.0.1:2377", "10.0.0.1:2378"), ("[fd00::1]:99", "[fd00::1]:100")])
def test_raft_listens_one_port_further(api: str, raft: str) -> None:
    assert (raft_address(api), api_address(raft)) == (raft, api)


@pytest.mark.parametrize(("address", "listens"), [("10.0.0.1:7", "0.0.0.0:7"), ("[fd00::1]:7", "[::]:7")])
def test_a_manager_listens_in_the_ip_version_of_its_address(address: str, listens: str) -> None:
    assert on_all_interfaces(address) == listens


@pytest.mark.parametrize("text", ["a..b", ".a:2377", "x" * 64])
def test_a_name_that_cannot_be_looked_up_is_refused(text: str) -> None:
    with pytest.raises(AddressError, match="must have an IP address or a known host name"):
        complete_address(text)
