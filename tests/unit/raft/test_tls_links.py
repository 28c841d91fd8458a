"""Links on real sockets and a clock that stands still: nothing that happens here is a timeout's work."""

import contextlib
import random
import socket
import struct
from collections.abc import Callable, Iterator

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from swarm_api.security.identity import ROLE_RAFT, NodeCredentials, new_key_and_csr, utc_now
from swarm_manager.ca import pki
from swarm_manager.raft.config import split_address
from swarm_manager.raft.network import tls_link, tls_links
from swarm_manager.raft.network.poller import Poller
from swarm_manager.raft.network.tls_identity import TlsIdentity
from swarm_manager.raft.network.tls_link import MAX_FRAME_BYTES, TlsLink
from swarm_manager.raft.network.tls_links import MAX_ANONYMOUS, TlsLinks

pytestmark = pytest.mark.rest

CA = pki.create_ca("c", utc_now())
POLLS = 5000


class Recorder:
    """A LinkHandler that notes what it receives."""

    def __init__(self) -> None:
        self.up: list[str] = []
        self.frames: list[bytes] = []

    def link_up(self, peer: str) -> None:
        self.up.append(peer)

    def link_down(self, peer: str) -> None:
        self.up.remove(peer)

    def frame_received(self, peer: str, frame: bytes) -> None:
        self.frames.append(frame)


class Side:
    """The links of one manager, and its poller."""

    def __init__(self, node_id: str, clock: Callable[[], float] = lambda: 5.0) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        self.poller = Poller()
        self.recorder = Recorder()
        self.identity = TlsIdentity(node_id, "c", role=ROLE_RAFT)
        self.renew()
        self.links = TlsLinks(self.identity, self.poller, clock, listen=self.address)
        self.links.open(self.recorder)

    def renew(self) -> None:
        """Take another certificate."""
        key, csr = new_key_and_csr()
        name = self.identity.node_id
        certificate = pki.issue_from_csr(CA, csr, node_id=name, role=ROLE_RAFT, cluster_id="c", now=utc_now())
        self.identity.replace(NodeCredentials(CA.certificate_pem, certificate, key))

    def close(self) -> None:
        self.links.close()
        self.poller.close()


@pytest.fixture
def sides() -> Iterator[tuple[Side, Side]]:
    """One that listens, and one with the greater id, which dials."""
    pair = Side("a"), Side("b")
    yield pair
    for side in pair:
        side.close()


def poll_until_linked(one: Side, other: Side) -> None:
    other.links.set_peers({"a": one.address})
    for _ in range(POLLS):
        if one.recorder.up and other.recorder.up:
            return
        other.links.tick()
        for side in (one, other):
            side.poller.poll(0.001)
    raise AssertionError("they never linked")


def test_a_copy_on_another_host_does_not_take_a_living_link(
    sides: tuple[Side, Side], monkeypatch: pytest.MonkeyPatch
) -> None:
    one, original = sides
    poll_until_linked(one, original)
    with contextlib.closing(Side("b")) as copy:
        with monkeypatch.context() as patch:
            patch.setattr(tls_links, "_set_options", lambda connection: connection.bind(("127.0.0.9", 0)))
            copy.links.set_peers({"a": one.address})
            copy.links.tick()
        refusals: list[str] = []
        monkeypatch.setattr(copy.recorder, "link_down", refusals.append)
        for _ in range(POLLS):
            if refusals:
                break
            for side in (one, copy):
                side.poller.poll(0.001)
        assert refusals == ["a"]
        assert one.links.certificates()["b"] == original.identity.certificate_der


def test_a_link_that_breaks_during_a_write_takes_no_other_with_it(sides: tuple[Side, Side]) -> None:
    one, other = sides
    poll_until_linked(one, other)
    with contextlib.closing(Side("c")) as leaving:
        poll_until_linked(one, leaving)
        while "c" not in one.recorder.up:
            one.poller.poll(0.001)
    while "c" in one.recorder.up:
        one.links.send("c", b"anyone?")
    other.links.send("a", b"still here")
    while one.recorder.up and not one.recorder.frames:
        one.poller.poll(0.001)
    assert (one.recorder.up, one.recorder.frames) == (["b"], [b"still here"])


def test_silent_connections_do_not_keep_a_member_out(sides: tuple[Side, Side]) -> None:
    one, other = sides
    with contextlib.ExitStack() as crowd:
        for _ in range(MAX_ANONYMOUS + 10):
            crowd.enter_context(socket.create_connection(split_address(one.address), timeout=5))
            one.poller.poll(0.01)
        poll_until_linked(one, other)
    assert one.recorder.up == ["b"]


def test_a_peer_that_sent_data_and_hung_up_before_the_handshake_is_forgotten(sides: tuple[Side, Side]) -> None:
    one, other = sides
    for _ in range(20):
        with socket.create_connection(split_address(one.address), timeout=5) as stranger:
            stranger.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            stranger.sendall(b"bye")
        one.poller.poll(0.01)
    poll_until_linked(one, other)
    assert one.recorder.frames == []


@pytest.mark.long
@settings(max_examples=60, deadline=None)
@given(st.lists(st.binary(max_size=80), max_size=4), st.integers(0, 2**32))
def test_the_links_survive_whatever_an_unknown_peer_sends(chunks: list[bytes], seed: int) -> None:
    with contextlib.closing(Side("a")) as one, contextlib.closing(Side("b")) as other:
        rng = random.Random(seed)
        for chunk in chunks:
            with socket.create_connection(split_address(one.address), timeout=5) as stranger:
                stranger.sendall(bytes.fromhex("16030100500100004c0303") + chunk if rng.random() < 0.5 else chunk)
                for _ in range(rng.randrange(3)):
                    one.poller.poll(0.001)
        poll_until_linked(one, other)
        assert one.recorder.up == ["b"]
        assert one.recorder.frames == []


@pytest.mark.long
def test_managers_that_renew_their_certificates_together_replace_their_link_once() -> None:
    """When the CA is replaced, all do; each handshake takes the Raft thread's time on both sides."""
    now = 5.0
    one, other = pair = Side("a", lambda: now), Side("b", lambda: now)
    try:
        poll_until_linked(one, other)
        one.links.set_peers({"b": other.address})
        for at_s in range(40):
            now += 0.25
            if at_s in (10, 12):  # half a second apart
                pair[at_s == 12].renew()
            for _ in range(20):
                for side in pair:
                    side.links.tick()
                    side.poller.poll(0.001)
        assert (one.recorder.up, other.recorder.up) == (["b", "b"], ["a", "a"])
    finally:
        for side in pair:
            side.close()


def test_a_frame_that_is_too_long_is_refused_before_it_is_collected(sides: tuple[Side, Side]) -> None:
    one, other = sides
    poll_until_linked(one, other)
    link: TlsLink = other.links._links["a"]
    link._outbox.append(memoryview(struct.pack(">I", MAX_FRAME_BYTES + 1) + b"x" * 100))
    link._flush()
    for _ in range(POLLS):
        if not one.recorder.up:
            break
        one.poller.poll(0.001)
    assert not one.recorder.up, "the link is closed"
    assert one.recorder.frames == []


GROUPS = st.lists(st.lists(st.binary(min_size=1, max_size=3000), min_size=1, max_size=4), min_size=1, max_size=8)


def send_and_compare(groups: list[list[bytes]]) -> None:
    frames = [frame for group in groups for frame in group]
    with contextlib.closing(Side("a")) as one, contextlib.closing(Side("b")) as other:
        poll_until_linked(one, other)
        for group in groups:
            assert other.links.send("a", *group)
        for _ in range(POLLS):
            if len(one.recorder.frames) == len(frames):
                break
            for side in (one, other):
                side.poller.poll(0.001)
        assert one.recorder.frames == frames


@pytest.mark.long
@given(GROUPS)
@settings(max_examples=20, deadline=None)
def test_frames_come_out_as_they_went_in(groups: list[list[bytes]]) -> None:
    send_and_compare(groups)


def test_what_exceeds_the_time_slice_is_read_by_the_next_poll(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls_link, "_SLICE_S", 0.0)
    send_and_compare([[bytes(40_000)], [b"x", b"y"], [bytes(90_000)], [b"z"]])


def test_a_link_ends_when_its_peer_is_no_longer_admitted(sides: tuple[Side, Side]) -> None:
    one, other = sides
    poll_until_linked(one, other)
    assert one.links.certificates() == {"a": one.identity.certificate_der, "b": other.identity.certificate_der}
    one.identity.admits = lambda _, shown: shown != other.identity.certificate_der
    one.links.tick()
    assert one.recorder.up == []


def test_near_managers_get_no_more_time(sides):
    one, other = sides
    poll_until_linked(one, other)
    peer = other.identity.node_id
    assert one.links.distance_s(peer) == 0
    assert not one.links.is_occupied(peer)
