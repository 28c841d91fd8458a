"""Three managers whose Raft links work, and whose calls to each other a test lets fail."""

import asyncio
from dataclasses import replace
from itertools import permutations

import pytest
from swarm_api.raft_pb2 import ExchangeReportsRequest, ManagerReport
from swarm_manager.core.cluster.api_ports import failed_calls
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.leader.closed_leader import HAND_OVER_EVERY_S, MAX_DOUBT_S, ClosedLeader
from swarm_manager.membership.report_exchange import (
    MAX_FAILURES,
    PERIOD_S,
    BusyError,
    ReportExchange,
    refuse_closed_successors,
)
from swarm_manager.rpc.auth import MANAGER, Caller, set_caller
from swarm_manager.store.cluster_clock import ClusterClock
from swarm_manager.store.interface import MemberStatus, RaftView
from swarm_manager.store.managers import health

from tests.unit.manager.stores import MemoryStore

NAMES = ("m1", "m2", "m3")


class Manager:
    """A manager's store as the exchange uses it; at first, m1 leads."""

    def __init__(self, node_id, site):
        self.node_id, self.site = node_id, site
        self.reports, self.stands_back, self.transfers = {}, False, 0
        self.slow_sync_s = 0.0
        self.clock = ClusterClock(site.now_ns, site.now_ns)
        self.failed_parts = {}
        self.exchange = ReportExchange(self, self._call, self._own_report, lambda: site.now_s, lambda: site.now_s)
        self.leader = ClosedLeader(self, self, self.exchange, lambda: site.now_s)

    def _own_report(self):
        return ManagerReport(slow_sync_s=self.slow_sync_s, failed_parts=self.failed_parts)

    @property
    def raft(self):
        members = {key: replace(member, report=self.reports.get(key)) for key, member in self.site.members.items()}
        return RaftView(self.node_id, self.site.leader_id, self.node_id == self.site.leader_id, 1, 0, 0, members)

    @property
    def snapshot(self):
        return self.site.state.snapshot

    async def propose(self, change_set, term):
        return await self.site.state.propose(change_set)

    def note_reports(self, reports):
        self.reports = reports

    def stand_back(self, *, stands_back):
        self.stands_back = stands_back

    async def transfer_leadership(self, to=None):
        self.transfers += 1

    async def _call(self, member, request):
        path = (self.node_id, member.node_id)
        self.site.calls.append(path)
        if path in self.site.closed:
            raise TimeoutError
        if member.node_id in self.site.busy:
            raise BusyError
        if self.site.timeouts.get(path):
            self.site.timeouts[path] -= 1
            raise TimeoutError
        if member.node_id not in self.site.managers:
            return None
        set_caller(Caller(MANAGER, self.node_id))
        return (await self.site.managers[member.node_id].exchange.ExchangeReports(request)).report


class Site:
    def __init__(self):
        self.now_s = 1000.0
        self.closed, self.timeouts, self.calls = set(), {}, []
        self.busy = set()
        self.leader_id, self.state = "m1", MemoryStore()
        self.members = {name: MemberStatus(name, "", voter=True, reachable=True, linked_s=100.0) for name in NAMES}
        self.managers = {name: Manager(name, self) for name in NAMES}
        self.first = self.managers["m1"]

    def now_ns(self):
        return round(self.now_s * 1e9)

    def close_port(self, name):
        self.closed |= {(other, name) for other in NAMES}

    async def settle(self):
        for _ in range(5):
            await asyncio.sleep(0)

    async def run(self, seconds=30):
        for _ in range(seconds):
            self.now_s += 1
            for manager in self.managers.values():
                manager.exchange.call_when_due()
            await self.settle()

    def closed_as_seen_by(self, name):
        return failed_calls(health(self.managers[name].raft)).closed_to

    def standing_back(self):
        return [name for name, manager in self.managers.items() if manager.stands_back]


@pytest.fixture
async def site():
    made = Site()
    await made.run()
    return made


async def test_every_manager_knows_of_a_closed_port_until_it_opens(site):
    site.close_port("m2")
    await site.run()
    assert [site.closed_as_seen_by(name) for name in NAMES] == [{"m2": ["m1", "m3"]}] * 3
    assert site.standing_back() == ["m2"]
    site.closed.clear()
    await site.run()
    assert [site.closed_as_seen_by(name) for name in NAMES] == [{}] * 3
    assert site.standing_back() == []


@pytest.mark.parametrize("was_closed", [False, True])
async def test_a_busy_leader_is_not_closed(site, was_closed):
    if was_closed:
        site.close_port("m1")
        await site.run()
        site.closed.clear()
    site.busy.add("m1")
    await site.run()
    await site.first.leader.hand_over_if_closed(1)
    assert [site.closed_as_seen_by(name) for name in NAMES] == [{}] * 3
    assert site.first.transfers == 0


async def test_a_manager_to_which_some_connections_break_is_not_closed(site):
    site.timeouts["m1", "m2"] = MAX_FAILURES - 1
    while site.timeouts["m1", "m2"]:
        await site.run(1)
        assert site.closed_as_seen_by("m1") == {}


async def test_at_rest_each_manager_is_called_once_in_a_period_and_by_all_in_turn(site):
    site.calls.clear()
    await site.run(round(PERIOD_S))
    assert sorted(called for _, called in site.calls) == list(NAMES)
    await site.run(round(PERIOD_S))
    assert sorted(site.calls) == list(permutations(NAMES, 2))


async def test_a_slow_disk_is_told_to_all_at_once(site):
    site.managers["m3"].slow_sync_s = 0.7
    await site.run(1)
    assert [manager.reports["m3"].slow_sync_s for manager in site.managers.values()] == [0.7] * 3


async def test_all_managers_learn_at_once_of_a_followers_failed_part_and_of_its_recovery(site):
    for failed_parts in ({"tunnels": "KeyError: 'n1'"}, {}):
        await site.run()
        site.managers["m3"].failed_parts = failed_parts
        await site.run(1)
        assert [dict(manager.reports["m3"].failed_parts) for manager in site.managers.values()] == [failed_parts] * 3


async def test_a_manager_that_restarts_behind_a_firewall_is_called_at_once(site):
    site.close_port("m2")
    site.members["m2"] = replace(site.members["m2"], linked_s=2.0)
    await site.run(1)
    site.members["m2"] = replace(site.members["m2"], linked_s=7.0)
    await site.run(1)
    assert site.closed_as_seen_by("m1") == {"m2": ["m1", "m3"]}


@pytest.mark.parametrize("state", [{"reachable": False, "linked_s": 0.0}, {"linked_s": 2.0}, {"voter": False}])
async def test_a_manager_that_is_dead_or_restarts_or_joins_is_not_closed(site, state):
    site.members["m2"] = replace(site.members["m2"], **state)
    site.close_port("m2")
    await site.run()
    assert site.first.reports["m1"].cannot_call == []


async def test_a_manager_that_can_call_no_one_deposes_no_leader(site):
    site.closed |= {("m3", "m1"), ("m3", "m2")}
    await site.run()
    await site.first.leader.hand_over_if_closed(1)
    assert site.first.transfers == 0
    assert failed_calls(health(site.first.raft)).cut_off_from == {"m3": ["m1", "m2"]}


async def test_a_closed_leader_hands_over_once_a_minute(site):
    site.close_port("m1")
    await site.run()
    transfers = []
    for pause_s in (0, HAND_OVER_EVERY_S - 1, 1):
        site.now_s += pause_s
        await site.first.leader.hand_over_if_closed(1)
        transfers.append(site.first.transfers)
    assert transfers == [1, 1, 2]


async def test_a_closed_successor_waits_for_the_end_of_that_minute_and_blames_no_node_meanwhile(site):
    site.close_port("m1")
    await site.run()
    await site.first.leader.hand_over_if_closed(1)
    site.leader_id, successor = "m2", site.managers["m2"]
    site.closed.clear()
    await site.run(1)
    site.close_port("m2")
    await site.run(2)
    for _ in range(3, round(HAND_OVER_EVERY_S)):
        await successor.leader.hand_over_if_closed(1)
        assert not successor.leader.may_blame_nodes()
        assert successor.transfers == 0
        await site.run(1)
    await successor.leader.hand_over_if_closed(1)
    assert (site.first.transfers, successor.transfers) == (1, 1)


@pytest.mark.parametrize(("name", "transfers"), [("m1", 1), ("m2", 0)])
async def test_a_path_that_carries_no_call_either_way_is_blamed_on_the_manager_that_lost_all(site, name, transfers):
    site.closed |= {path for path in permutations(NAMES, 2) if name in path}
    await site.run()
    site.first.leader.may_blame_nodes()
    await site.run(1)
    await site.first.leader.hand_over_if_closed(1)
    assert site.closed_as_seen_by("m3")[name]
    assert site.first.transfers == transfers


async def test_nodes_are_blamed_as_soon_as_the_managers_have_called_back(site):
    site.now_s += 3
    assert not site.first.leader.may_blame_nodes()
    await site.settle()
    assert site.first.leader.may_blame_nodes()


async def test_a_leader_that_no_one_calls_back_blames_nodes_only_after_it_could_have_handed_over(site):
    site.close_port("m1")
    site.now_s += 3
    waited_s = 0
    while not site.first.leader.may_blame_nodes():
        await site.settle()
        await site.first.leader.hand_over_if_closed(1)
        site.now_s += 1
        waited_s += 1
    assert waited_s == MAX_DOUBT_S + 1
    assert site.first.transfers == 1


@pytest.mark.parametrize("state", [{"reachable": False}, {"behind_s": 3.0}])
async def test_no_call_is_awaited_from_a_manager_that_does_not_follow(site, state):
    site.members["m3"] = replace(site.members["m3"], **state)
    site.closed.add(("m3", "m1"))
    site.now_s += 3
    site.first.leader.may_blame_nodes()
    await site.settle()
    assert site.first.leader.may_blame_nodes()


async def test_the_leader_tells_the_others_who_does_not_follow(site):
    site.members["m3"] = replace(site.members["m3"], behind_s=12.0)
    await site.run(1)
    assert site.managers["m2"].reports["m1"].behind_s == {"m3": 12.0}
    assert site.managers["m3"].reports["m2"].behind_s == {}


async def test_only_members_report(site):
    set_caller(Caller(MANAGER, "former"))
    with pytest.raises(DeniedError):
        await site.first.exchange.ExchangeReports(ExchangeReportsRequest())


async def test_a_leader_that_is_to_leave_calls_its_successors_even_if_nothing_is_known_against_them():
    site = Site()
    site.close_port("m2")
    await refuse_closed_successors(site.first.raft, ["m1"], site.first.exchange.can_call_any)
    site.close_port("m3")
    with pytest.raises(RefusedError, match="no other one answers"):
        await refuse_closed_successors(site.first.raft, ["m1"], site.first.exchange.can_call_any)


@pytest.mark.parametrize("is_closed", [False, True])
async def test_a_leader_removes_the_last_other_managers_only_if_they_can_call_it(is_closed):
    site = Site()
    await site.first.exchange.can_call_any(["m2"])
    if is_closed:
        site.close_port("m1")
    assert not await site.first.exchange.can_call_any(["m1"])
    await site.settle()
    assert await site.first.exchange.can_call_any(["m1"]) != is_closed
