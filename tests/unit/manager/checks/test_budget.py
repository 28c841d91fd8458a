"""A worker that calls without pause waits, and a thief of a join token is refused; no one else is held up."""

from collections.abc import AsyncIterator

import pytest
from swarm_api.security.identity import JOINER_MANAGER, JOINER_WORKER
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import MANAGER, USER, WORKER, Caller
from swarm_manager.rpc.budget import BURST, BYTES_PER_CALL, CALLS_PER_S, JOINS, JOINS_PER_S, Buckets, Budget


def test_a_worker_that_calls_without_pause_gets_its_rate() -> None:
    now = 0.0
    budget = Budget(lambda: now)
    busy = Caller(WORKER, "w1")
    calls = 0
    while now < 60.0:
        now += budget.take(busy)
        calls += 1
    assert 0.99 < calls / (BURST + 60 * CALLS_PER_S) < 1.01
    assert budget.take(Caller(WORKER, "w2")) == 0
    now += 60.0
    assert budget.take(busy) == 0


def test_a_large_request_counts_as_many_calls() -> None:
    budget, busy = Budget(lambda: 0.0), Caller(WORKER, "w1")
    budget.take(busy, int(BURST) * BYTES_PER_CALL)
    assert budget.take(busy) > 0


async def test_each_message_of_a_stream_counts() -> None:
    """Or a worker could keep the leader busy with heartbeats."""

    async def heartbeats() -> AsyncIterator[bytes]:
        for _ in range(int(BURST)):
            yield b""

    budget, busy = Budget(lambda: 0.0), Caller(WORKER, "w1")
    assert len([one async for one in budget.paced(busy, heartbeats())]) == BURST
    assert budget.take(busy) > 0


def test_people_and_managers_do_not_wait() -> None:
    budget = Budget(lambda: 0.0)
    assert {budget.take(Caller(role, "one")) for role in (USER, MANAGER) for _ in range(1000)} == {0.0}


@pytest.mark.parametrize(
    ("addresses", "place", "elsewhere"),
    [
        (["ipv4:10.0.0.9:{}"], "10.0.0.9", "ipv4:10.0.0.10:1"),
        (["ipv6:%5B2001:db8::{}%5D:1", "ipv6:[2001:db8::ff:{}]:1"], "2001:db8::/64", "ipv6:%5B2001:db8:0:1::1%5D:1"),
        (["ipv6:%5B::ffff:10.0.0.9%5D:{}"], "::ffff:10.0.0.9", "ipv6:%5B::ffff:10.0.0.10%5D:1"),
    ],
)
def test_a_join_token_admits_only_so_many_machines_from_one_address(
    addresses: list[str], place: str, elsewhere: str
) -> None:
    now = 0.0
    budget = Budget(lambda: now)
    for number in range(int(JOINS)):
        role = (JOINER_WORKER, JOINER_MANAGER)[number % 2]
        budget.count_stranger(Caller(role, "", address=addresses[number % len(addresses)].format(number)))
    thief = Caller(JOINER_WORKER, "", address=addresses[0].format(5))
    for _ in range(3):  # which do not count
        with pytest.raises(RefusedError, match="rotate") as refused:
            budget.count_stranger(thief)
        assert f"from {place} lately" in str(refused.value)
    budget.count_stranger(Caller(JOINER_WORKER, "", address=elsewhere))
    now += 1.01 / JOINS_PER_S
    budget.count_stranger(thief)


def test_the_addresses_used_last_are_remembered(monkeypatch: pytest.MonkeyPatch) -> None:
    """Or a thief with many addresses would have a new start from each of them."""
    monkeypatch.setattr("swarm_manager.rpc.budget._MANY", 3)
    buckets = Buckets(lambda: 0.0)
    for other in "abcd":
        assert buckets.take("busy", 1.0, 1.0) == "abcd".index(other) + 1
        buckets.take(other, 1.0, 1.0)
    assert buckets.take("a", 1.0, 1.0) == 1.0


def test_hundreds_of_tunnels_hold_up_no_heartbeat() -> None:
    """Managers ask for them, when people follow the logs of a node's tasks."""
    budget, busy = Budget(lambda: 0.0), Caller(WORKER, "w1")
    assert not any(budget.take_tunnel(busy) for _ in range(1000))
    assert budget.take(busy) == 0
    assert any(budget.take_tunnel(busy) for _ in range(2000))
