"""What it costs the leader when many machines join."""

import asyncio
import cProfile
import random
from dataclasses import dataclass
from ipaddress import IPv4Address

import pytest
from swarm_api.ca_pb2 import IssueNodeCertificateRequest
from swarm_api.security.identity import new_key_and_csr
from swarm_manager.control.node_certificates import NodeCertificateRpcs
from swarm_manager.core.invariants import index_drift
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import set_caller

from tests.scale.leader import Leader, SimulatedStore, metered
from tests.scale.machine import Machine
from tests.scale.node import SimulatedNode
from tests.scale.story import first_state
from tests.unit.manager import stores
from tests.unit.manager.in_process_manager import CA

pytestmark = [pytest.mark.long, pytest.mark.rest]

_, CSR = new_key_and_csr()


@dataclass(frozen=True)
class Cost:
    """For each machine that joined."""

    calls: float  # of functions
    messages: float
    log_bytes: float
    sent_bytes: float


class Crowd:
    """An empty cluster, and the machines that join it."""

    def __init__(self) -> None:
        self._machine = Machine()
        self._rng = random.Random(1)
        self.store = SimulatedStore(self._machine, first_state(0, 0, 0, self._rng))
        cluster = copy_of(self.store.snapshot.cluster or stores.cluster())
        cluster.root_ca.certificate_pem, cluster.root_ca.key_pem = CA.certificate_pem, CA.key_pem
        cluster.spec.heartbeat_period.seconds = 100  # heartbeats are no cost of joining
        cluster.spec.node_down_after.seconds = 300
        self.store.put(cluster)
        self._authority = NodeCertificateRpcs(self.store)
        self._nodes: list[SimulatedNode] = []

    def join(self, count: int, *, apart_s: float, start_s: float) -> Cost:
        """Let machines join, whose daemons need `start_s` until they connect, and wait until all know each other."""
        runner = asyncio.Runner(loop_factory=lambda: self._machine)
        with metered(self._machine, self._rng), runner, cProfile.Profile() as profile:
            runner.run(self._join_all(count, apart_s, start_s))
        return Cost(
            calls=sum(entry.callcount for entry in profile.getstats()) / count,
            messages=self._machine.units["later message"] / count,
            log_bytes=self.store.log_bytes / count,
            sent_bytes=sum(node.received_bytes for node in self._nodes) / count,
        )

    async def _join_all(self, count: int, apart_s: float, start_s: float) -> None:
        set_caller(stores.joiner(self.store))
        async with asyncio.timeout(600), asyncio.TaskGroup() as group:
            leader = Leader(self._machine, self.store, group)
            machines = []
            for number in range(count):
                machines.append(group.create_task(self._join(number, leader, start_s)))
                await asyncio.sleep(apart_s)
            (ingress_id,) = self.store.snapshot.networks
            async with self.store.subscribe(ingress_id) as changes:
                while len(self.store.snapshot.networks[ingress_id].gateways) < count:
                    await changes.wait()
            await asyncio.sleep(5)
            for machine in machines:
                machine.cancel()
            leader.kill()

    async def _join(self, number: int, leader: Leader, start_s: float) -> None:
        request = IssueNodeCertificateRequest(csr_pem=CSR, hostname=f"host{number}")
        issued = await self._authority.IssueNodeCertificate(request)
        described = copy_of(self.store.snapshot.nodes[issued.node_id])
        described.status.address = str(IPv4Address("10.0.0.1") + number)
        described.description.overlay_key = self._rng.randbytes(32)
        node = SimulatedNode(self._machine, described, self._rng)
        self._nodes.append(node)
        await asyncio.sleep(start_s)
        await node.run(lambda: leader)


@pytest.mark.parametrize("count", [30, pytest.param(100, marks=pytest.mark.soak)])
def test_a_join_costs_the_same_among_ten_times_as_many(count: int) -> None:
    few = Crowd().join(count, apart_s=0.02, start_s=0)
    many = Crowd().join(10 * count, apart_s=0.02, start_s=0)
    assert many.calls < 1.3 * few.calls
    assert many.messages < 1.3 * few.messages
    assert many.log_bytes < 1.3 * few.log_bytes
    assert many.sent_bytes < 170 * 10 * count, "a node learns of each other one once: its firewall admits no strangers"


def test_more_machines_than_may_be_silent_wait_for_their_turn() -> None:
    crowd = Crowd()
    crowd.join(270, apart_s=0.001, start_s=5)
    assert len(crowd.store.snapshot.nodes) == 270
    assert not index_drift(crowd.store.snapshot)


def test_machines_that_never_report_do_not_pass_the_limit_by_coming_at_once() -> None:
    crowd = Crowd()
    with pytest.raises(ExceptionGroup) as raised:
        crowd.join(400, apart_s=0, start_s=1000)
    assert raised.group_contains(RefusedError, match="never reported")
    assert 250 <= len(crowd.store.snapshot.nodes) < 270
