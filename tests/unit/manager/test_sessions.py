"""The leader's sessions: silence, replacement, and the loss of leadership."""

import asyncio

import pytest
from swarm_api.defaults import MAX_LAG_S
from swarm_api.dispatcher_pb2 import SessionRequest
from swarm_api.objects_pb2 import Node, NodeStatus
from swarm_manager.core.cluster.machine_copies import silence_before_takeover_s
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.sessions import CopyError, Sessions
from swarm_manager.errors import BadRequestError, NotFoundError, NotLeaderError, RefusedError, UnavailableError

from tests.unit.core.simulated import SimulatedCluster


class Clock:
    """A clock that the test moves."""

    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def sessions(clock: Clock) -> Sessions:
    found = Sessions(clock)
    found.begin(3)
    return found


def test_silence_counts_from_the_last_sign_of_life(sessions: Sessions, clock: Clock) -> None:
    session = sessions.open("n1", 1)
    clock.now += 2
    assert sessions.silence_s("n1") == 2
    sessions.heard("n1", session.id)
    assert sessions.silence_s("n1") == 0


def test_a_new_leader_counts_silence_from_its_own_start(sessions: Sessions, clock: Clock) -> None:
    clock.now += 1
    assert sessions.silence_s("n9") == 1
    sessions.begin(4)
    assert sessions.silence_s("n9") == 0


def test_the_silence_of_a_missing_node_does_not_count_while_others_return(sessions: Sessions, clock: Clock) -> None:
    for number in range(10):
        clock.now += 2
        session = sessions.open(f"n{number}", 1)
        assert sessions.silence_s("n99") == 0
    clock.now += 2
    sessions.heard("n9", session.id)
    sessions.open("n9", 1)
    assert sessions.silence_s("n99") == 2, "a node that was here already does not count as returning"
    assert sessions.silence_s("n0") == 20
    for number in range(100, 110):
        clock.now += 2
        sessions.open(f"n{number}", 1)
    assert sessions.silence_s("n99") == pytest.approx(12), "but a stream of new nodes does not delay it endlessly"


def test_time_in_which_the_leader_itself_was_frozen_does_not_count(sessions: Sessions, clock: Clock) -> None:
    sessions.open("n1", 1)
    for _ in range(5):
        clock.now += 0.2
        sessions.tick(0.2)
    clock.now += 30
    sessions.tick(0.2)
    assert sessions.silence_s("n1") == pytest.approx(1.2)
    assert sessions.silence_s("n9") == pytest.approx(1.2)


def test_a_loop_that_is_always_late_counts_only_the_time_in_which_it_could_hear(
    sessions: Sessions, clock: Clock
) -> None:
    sessions.open("n1", 1)
    for _ in range(10):
        clock.now += 0.6  # the work between two ticks takes 0.4 s, and heartbeats wait for it
        sessions.tick(0.2)
    assert sessions.silence_s("n1") == pytest.approx(2.0)


def test_a_node_that_was_heard_by_a_late_loop_is_not_silent(sessions: Sessions, clock: Clock) -> None:
    session = sessions.open("n1", 1)
    clock.now += 5
    sessions.heard("n1", session.id)
    sessions.tick(0.2)
    assert sessions.silence_s("n1") == 0
    for _ in range(20):
        clock.now += 0.2
        sessions.tick(0.2)
    assert sessions.silence_s("n1") == pytest.approx(4.0), "and from then on it counts as for any other"


def test_the_wait_for_a_session_is_no_silence_unless_a_clone_waits(sessions: Sessions, clock: Clock) -> None:
    sessions.open("n1", 1)
    with sessions.admitting("n1"):
        sessions.open("n1", 2)
        clock.now += 60
        assert sessions.silence_s("n1") == 0
    clock.now += 2
    with pytest.raises(RefusedError), sessions.admitting("n1"):
        raise CopyError("n1", "10.0.0.1")
    assert sessions.silence_s("n1") == 2


def test_a_node_whose_requests_are_invalid_stays_silent(sessions: Sessions, clock: Clock) -> None:
    sessions.open("n1", 1)
    clock.now += 2
    with pytest.raises(BadRequestError), sessions.admitting("n1"):
        raise BadRequestError("No node can be described so.")
    assert sessions.silence_s("n1") == 2


def test_the_same_daemon_reopens_its_session(sessions: Sessions) -> None:
    old = sessions.open("n1", 1)
    new = sessions.open("n1", 1)
    assert old.ended is not None
    with pytest.raises(NotFoundError):
        sessions.heard("n1", old.id)
    assert sessions.heard("n1", new.id) is new


def knock(sessions: Sessions, boot_id: int, address: str = "10.0.0.1") -> None:
    node = Node(id="n1", status=NodeStatus(address="10.0.0.1"))
    sessions.refuse_newcomer(node, SessionRequest(boot_id=boot_id, address=address), silence_s=3)


def test_a_newcomer_is_a_copy_only_after_two_more_heartbeats(sessions: Sessions) -> None:
    first = sessions.open("n1", 1)
    first.heartbeats = 10
    for _ in range(2):
        with pytest.raises(UnavailableError):
            knock(sessions, 2)
        first.heartbeats += 1
    with pytest.raises(CopyError):
        knock(sessions, 2)
    assert first.ended is None
    knock(sessions, 1)


def test_a_newcomer_replaces_a_daemon_that_is_silent(sessions: Sessions, clock: Clock) -> None:
    sessions.open("n1", 1)
    clock.now += 4
    knock(sessions, 2)


@pytest.mark.parametrize(("address", "silence_s"), [("10.0.0.1", 3), ("10.0.0.9", 60)])
def test_a_rebooted_node_does_not_wait_until_it_is_down(address, silence_s):
    cluster = SimulatedCluster("n1")
    patient = copy_of(cluster.snapshot.cluster)
    patient.spec.node_down_after.seconds = 60
    cluster.put(patient)
    node = Node(status=NodeStatus(address="10.0.0.1"))
    assert silence_before_takeover_s(cluster.snapshot, node, address) == silence_s


def test_a_newcomer_replaces_a_daemon_that_has_ended_at_once(sessions: Sessions) -> None:
    sessions.close(sessions.open("n1", 1))
    knock(sessions, 2, "10.0.0.9")


def test_a_new_leader_lets_the_known_address_come_first(sessions: Sessions, clock: Clock) -> None:
    knock(sessions, 1)
    with pytest.raises(UnavailableError):
        knock(sessions, 2, "10.0.0.9")
    clock.now += 4
    knock(sessions, 2, "10.0.0.9")


def test_an_old_stream_that_ends_late_leaves_the_new_session_alone(sessions: Sessions) -> None:
    old = sessions.open("n1", 1)
    new = sessions.open("n1", 1)
    sessions.close(old)
    assert sessions.heard("n1", new.id) is new


def test_the_loss_of_leadership_ends_all_sessions(sessions: Sessions) -> None:
    session = sessions.open("n1", 1)
    sessions.end(NotLeaderError("over"))
    assert session.ended is not None
    assert session.wake.is_set()
    with pytest.raises(NotLeaderError):
        sessions.open("n1", 1)


def test_the_interval_between_messages_to_a_node_grows_with_the_number_of_nodes(sessions: Sessions) -> None:
    for number in range(5):
        sessions.open(f"n{number}", 1)
    assert sessions.min_intervals_s == (0.0, 0.0)
    for number in range(5, 400):
        sessions.open(f"n{number}", 1)
    assert sessions.min_intervals_s == pytest.approx((0.2, 0.8))
    for number in range(400, 3000):
        sessions.open(f"n{number}", 1)
    assert sessions.min_intervals_s == (0.5, 2.0), (
        "workers count on hearing within a second of a task that is about to stop"
    )


async def test_urgent_news_ends_the_interval_early(sessions: Sessions) -> None:
    session = sessions.open("n1", 1)
    resting = asyncio.create_task(session.wait_interval(0.0, 3600.0))
    sessions.wake(["n1"])
    done, _ = await asyncio.wait({resting}, timeout=0.05)
    assert not done
    sessions.wake(["n1"], urgent=True)
    async with asyncio.timeout(10):
        await resting


async def is_waited_for(sessions: Sessions, *, is_up: bool = True) -> bool:
    waiting = asyncio.create_task(sessions.wait_applied(["n1"], lambda _: MAX_LAG_S if is_up else 0.0))
    await asyncio.sleep(0)
    return waiting.cancel()


async def test_a_node_is_waited_for_until_it_has_applied_what_concerns_it(sessions: Sessions) -> None:
    assert await is_waited_for(sessions), "it has not found the new leader yet"
    session = sessions.open("n1", 1)
    sessions.compared(session, has_changes=True)
    session.applied(0)
    assert await is_waited_for(sessions)
    session.applied(1)
    assert not await is_waited_for(sessions)
    sessions.wake(["n1"])
    assert await is_waited_for(sessions), "the change is not even sent"
    sessions.compared(session, has_changes=False)
    assert not await is_waited_for(sessions)


def confirmed_session(sessions):
    session = sessions.open("n1", 1)
    sessions.compared(session, has_changes=True)
    session.sequence = 1
    session.applied(1)
    return session


async def test_unawaited_news_holds_no_one_up_until_a_task_depends_on_it(sessions):
    session = confirmed_session(sessions)
    sessions.inform(["n1"])
    await asyncio.wait_for(session.wake.wait(), 10)
    assert not sessions.compared(session, has_changes=True)
    session.sequence = 2
    assert not await is_waited_for(sessions)
    sessions.wake(["n1"])
    assert sessions.compared(session, has_changes=False), "the last message may have carried this change"
    assert await is_waited_for(sessions)
    session.applied(2)
    assert not await is_waited_for(sessions)


async def test_in_a_large_cluster_only_the_first_unawaited_news_goes_out_at_once(sessions):
    for number in range(2, 1000):
        sessions.open(f"n{number}", 1)
    session = confirmed_session(sessions)
    sessions.inform(["n1"], minor=True)
    minor_at = session.later.when()
    sessions.inform(["n1"])
    assert session.later.when() < minor_at
    await asyncio.wait_for(session.wake.wait(), 10)
    sessions.compared(session, has_changes=True)
    first_at = session.inform_at
    sessions.inform(["n1"])
    assert session.later.when() > first_at + sessions.min_intervals_s[1]


async def test_minor_news_is_sent_also_if_no_other_follows(sessions):
    session = confirmed_session(sessions)
    for _ in range(2):
        session.wake.clear()
        sessions.inform(["n1"], minor=True)
        await asyncio.wait_for(session.wake.wait(), 10)
        sessions.compared(session, has_changes=True)


async def test_a_node_that_is_down_or_far_behind_holds_no_one_up(sessions: Sessions, clock: Clock) -> None:
    sessions.open("n1", 1)
    assert not await is_waited_for(sessions, is_up=False)
    clock.now += MAX_LAG_S
    sessions.open("n1", 1)
    assert not await is_waited_for(sessions)


async def test_later_changes_do_not_prolong_a_wait(sessions: Sessions, clock: Clock) -> None:
    session = sessions.open("n1", 1)
    sessions.compared(session, has_changes=True)
    waiting = asyncio.create_task(sessions.wait_applied(["n1"], lambda _: MAX_LAG_S))
    await asyncio.sleep(0)
    clock.now += 1
    sessions.wake(["n1"])
    session.applied(1)
    await asyncio.wait_for(waiting, 10)


@pytest.mark.parametrize("late", [[], ["n1"]])
async def test_a_delivery_names_the_nodes_that_do_not_confirm_it(
    sessions: Sessions, clock: Clock, late: list[str]
) -> None:
    session = sessions.open("n1", 1)
    sessions.compared(session, has_changes=False)
    delivery = asyncio.create_task(sessions.deliver(["n1"], MAX_LAG_S))
    await asyncio.sleep(0)
    assert session.urgent.is_set()
    sessions.compared(session, has_changes=True)
    if late:
        clock.now += MAX_LAG_S + 1
    else:
        session.applied(1)
    assert await asyncio.wait_for(delivery, 10) == late


async def test_a_leader_that_steps_down_confirms_nothing(sessions: Sessions) -> None:
    waiting = asyncio.create_task(sessions.wait_applied(["n1"], lambda _: MAX_LAG_S))
    await asyncio.sleep(0)
    sessions.end(NotLeaderError("It does not lead."))
    with pytest.raises(NotLeaderError):
        await waiting
