"""While the CA is replaced, a link takes the identity key that is pinned for the manager."""

import ssl
from dataclasses import replace
from pathlib import Path

import pytest
from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import new_key_and_csr, utc_now
from swarm_manager.ca import pki, raft_certificate, rotation
from swarm_manager.ca.identity_key import IdentityKey, endorser_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.membership.pinned_keys import may_link, pinned
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager.test_raft_certificate import CA, Managed, node_after, states_of_a_rotation


def certificate(key: IdentityKey | str, ca: pki.CertificateAuthority = CA) -> bytes:
    """One for m2, endorsed by the key, or with this text in place of an endorsement."""
    _, csr_pem = new_key_and_csr()
    endorsement = key if isinstance(key, str) else key.endorse(csr_pem)
    return ssl.PEM_cert_to_DER_cert(raft_certificate.issue(ca, csr_pem, endorsement, "m2", "c1").decode())


@pytest.fixture
def key(tmp_path: Path) -> IdentityKey:
    return IdentityKey(tmp_path / "m2")


@pytest.fixture
def thief(tmp_path: Path) -> IdentityKey:
    return IdentityKey(tmp_path / "thief")


@pytest.fixture
def states(key: IdentityKey) -> list[Cluster]:
    """Before, at the two steps, and after; m2's key is pinned."""
    found = states_of_a_rotation()
    for state in found:
        state.manager_keys["m2"] = endorser_of(certificate(key))
    return found


def links(state: Cluster, shown: bytes, node_id: str = "m2", node_at: Cluster | None = None) -> bool:
    own = node_after(node_at or state)
    return may_link(state, lambda: own, node_id, shown)


def test_the_cas_key_alone_makes_no_manager_while_it_is_in_doubt(
    states: list[Cluster], key: IdentityKey, thief: IdentityKey
) -> None:
    before, trust, issue, _ = states
    exposed = copy_of(before)
    exposed.keys_exposed = True
    copied = key.endorse(new_key_and_csr()[1])  # any client of the Raft port is shown one
    assert links(before, certificate(thief))
    for state in (exposed, trust, issue):
        assert links(state, certificate(key))
        assert not any(links(state, certificate(forged)) for forged in (thief, copied, "", "urn:other"))
        assert not any(links(state, certificate(forged), "m9") for forged in (thief, ""))
        assert not links(state, b"no certificate")


@pytest.mark.parametrize("again", [False, True])
def test_nor_afterwards_while_this_node_still_trusts_the_old_ca(
    states: list[Cluster], key: IdentityKey, thief: IdentityKey, again: bool
) -> None:
    issue, after = states[2], copy_of(states[2])
    after.root_ca.rotation.again = again
    rotation.advance(after, utc_now())
    assert links(after, certificate(key), node_at=issue)
    assert not links(after, certificate(thief), node_at=issue)


def test_the_next_ca_needs_no_pin_unless_the_thief_knew_it(states: list[Cluster], thief: IdentityKey) -> None:
    issue = states[2]
    shown = certificate(thief, rotation.authority(issue.root_ca))
    assert links(issue, shown)
    issue.keys_exposed = True
    assert not links(issue, shown)
    rotation.replace_exposed(issue, utc_now())
    assert not links(issue, shown)


def test_a_manager_that_replays_a_past_replacement_accepts_the_present_leader(
    states: list[Cluster], thief: IdentityKey
) -> None:
    present = copy_of(states[3])
    rotation.install(present.root_ca, pki.create_ca("c1", utc_now()))
    assert links(states[1], certificate(thief, rotation.authority(present.root_ca)), "m9", node_at=present)


def test_the_key_outlives_a_restart_and_a_damaged_one_is_replaced(tmp_path: Path) -> None:
    path = tmp_path / "manager" / "identity.key"
    first = endorser_of(certificate(IdentityKey(path)))
    assert endorser_of(certificate(IdentityKey(path))) == first
    assert path.stat().st_mode & 0o777 == 0o600
    path.write_bytes(b"torn")
    assert endorser_of(certificate(IdentityKey(path))) not in (first, b"")


def managed_with(**shown: bytes) -> Managed:
    managed = Managed()
    managed.store.members = {
        name: MemberStatus(name, "10.0.0.1:2378", voter=True, reachable=True, certificate_der=der)
        for name, der in shown.items()
    }
    return managed


def change(managed: Managed, **fields: object) -> None:
    changed = copy_of(managed.store.snapshot.cluster)
    changed.MergeFrom(Cluster(**fields))
    managed.store.put(changed)


def keys_of(managed: Managed, joining: tuple[str, bytes] | None = None) -> dict[str, bytes] | None:
    changed = pinned(managed.store.snapshot, managed.store.raft, joining)
    return None if changed is None else dict(changed.manager_keys)


def test_the_leader_pins_what_it_sees_until_the_ca_is_in_doubt(key: IdentityKey, thief: IdentityKey) -> None:
    own, other = certificate(key), certificate(thief)
    managed = managed_with(m1=own, m2=other)
    change(managed, manager_keys={"gone": b"k"})
    seen = {"m1": endorser_of(own), "m2": endorser_of(other)}
    assert keys_of(managed) == seen
    change(managed, manager_keys={"m1": b"lost", "m2": b"pinned"}, keys_exposed=True)
    assert keys_of(managed) == {"m1": seen["m1"], "m2": b"pinned"}
    assert keys_of(managed, ("m2", b"joined")) == {"m1": seen["m1"], "m2": b"joined"}


def test_a_manager_without_a_link_keeps_its_pin(key: IdentityKey) -> None:
    managed = managed_with(m1=certificate(key), m2=certificate(key))
    managed.store.put(pinned(managed.store.snapshot, managed.store.raft))
    managed.store.members["m2"] = replace(managed.store.members["m2"], certificate_der=b"")
    assert keys_of(managed) is None


def test_no_pin_shuts_out_managers_that_could_not_have_one(key: IdentityKey) -> None:
    managed = managed_with(m1=certificate(key), m2=certificate(""))
    change(managed, keys_exposed=True)
    assert keys_of(managed, ("m2", b"joined")) is None
