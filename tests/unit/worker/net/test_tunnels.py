"""The tunnels of encrypted networks, and this node's keys for them."""

from __future__ import annotations

import os
from base64 import b64decode
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from swarm_api.dispatcher_pb2 import Assignment, GatewayAssignment
from swarm_api.tunnel_addresses import tunnel_address
from swarm_worker.net.encryption.keys import ROTATE_AFTER_S, OverlayKeys
from swarm_worker.net.encryption.tunnels import Handshakes, Peer, tunnels_of
from swarm_worker.net.errors import KeyFileError

from tests.unit.worker.net.assignments import OTHER, endpoint, gateway, network, plan

KEY, OTHER_KEY = b"k" * 32, b"o" * 32


def keyed(item: Assignment, key: bytes = OTHER_KEY) -> Assignment:
    changed = GatewayAssignment(overlay_key=key)
    changed.MergeFrom(item.gateway)
    return Assignment(key=item.key, gateway=changed)


def test_tunnels_lead_to_the_nodes_of_encrypted_networks() -> None:
    made = plan(
        network("red", 1, encrypted=True, overlay_key=KEY),
        network("blue", 2, encrypted=True, overlay_key=KEY),
        network("clear", 3),
        keyed(gateway("red", "10.128.1.2")),
        keyed(gateway("blue", "10.128.2.9")),
        gateway("clear", "10.128.3.2"),
        endpoint("red", "web", 1, "10.128.1.12", OTHER),
        endpoint("red", "web", 2, "10.128.1.13", "node3"),
    )
    tunnels = tunnels_of(made)
    assert tunnels is not None
    assert tunnels.overlay_key == KEY
    assert tunnels.addresses == {"250.128.1.1", "250.128.2.1"}
    assert tunnels.peers == (Peer(OTHER_KEY, "192.0.2.2", ("250.128.1.2", "250.128.2.9")),)
    assert made.networks["red"].peers == {"10.128.1.2": "250.128.1.2", "10.128.1.12": "250.128.1.2"}
    assert made.networks["clear"].peers == {"10.128.3.2": "192.0.2.2"}


def test_no_tunnel_without_an_encrypted_network_and_none_to_a_node_without_a_key() -> None:
    assert tunnels_of(plan(network("clear", 1), keyed(gateway("clear", "10.128.1.2")))) is None
    tunnels = tunnels_of(plan(network("red", 1, encrypted=True), gateway("red", "10.128.1.2")))
    assert tunnels is not None
    assert tunnels.peers == ()


@pytest.mark.parametrize("pools", [("10.0.0.4", "172.16.0.4", "192.168.0.4", "100.64.0.4", "198.18.0.4")])
def test_private_subnets_have_tunnel_addresses_of_their_own(pools: tuple[str, ...]) -> None:
    addresses = [tunnel_address(address) for address in pools]
    assert len(set(addresses)) == len(pools)
    assert all(240 <= int(address.split(".")[0]) < 255 for address in addresses)


def test_a_key_stays_until_it_is_old_and_the_next_one_is_used_when_others_know_it(tmp_path: Path) -> None:
    file = tmp_path / "node" / "overlay.key"
    keys = OverlayKeys(file)
    first = keys.newest()
    assert (OverlayKeys(file).newest(), file.stat().st_mode & 0o777) == (first, 0o600)
    old = file.stat().st_mtime - ROTATE_AFTER_S - 1
    os.utime(file, (old, old))
    second = keys.newest()
    assert second != first
    assert keys.newest() == second
    for public in (first, second):
        private = X25519PrivateKey.from_private_bytes(b64decode(keys.private_key(public)))
        assert private.public_key().public_bytes_raw() == public
    with pytest.raises(KeyFileError, match="do not know this node's key"):
        keys.private_key(first)


def test_a_damaged_key_file_is_named(tmp_path: Path) -> None:
    file = tmp_path / "overlay.key"
    file.write_text("no key\n")
    with pytest.raises(KeyFileError, match=f"{file} is damaged: remove it"):
        OverlayKeys(file).newest()


def test_a_peer_without_a_new_handshake_is_forgotten_before_its_session_ends_and_then_given_time_again() -> None:
    handshakes = Handshakes()
    found = {at: handshakes.overdue({"well": str(at // 130), "stuck": "7"}, at) for at in range(0, 400, 10)}
    assert {at: peers for at, peers in found.items() if peers} == {140: ["stuck"], 290: ["stuck"]}
