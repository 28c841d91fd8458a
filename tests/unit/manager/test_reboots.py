"""The stages of a rolling reboot: the real handlers and planner, with simulated workers."""

import pytest
from swarm_api.control_pb2 import UpdateNodeRequest
from swarm_api.objects_pb2 import NodeReboot
from swarm_api.reboots_pb2 import AdvanceRebootRequest, StartRebootRequest
from swarm_api.releases import RELEASE
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_ACTIVE,
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    NODE_AVAILABILITY_PAUSE,
    TASK_STATE_COMPLETE,
    Mount,
    RestartPolicy,
)
from swarm_manager.control.nodes import updated_node
from swarm_manager.control.reboots import RebootRpcs
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.store.interface import MemberStatus

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.manager.stores import MemoryStore


class Run:
    """A client of a cluster of three nodes, whose leader is m1. It also stands for Raft's membership."""

    def __init__(self):
        self.cluster = SimulatedCluster("m1", "n2", "n3")
        settings = copy_of(self.cluster.snapshot.cluster)
        settings.version = str(RELEASE)
        self.cluster.put(settings)
        self.store = MemoryStore()
        self.handovers = 0
        self.boot("m1", "first")

    async def transfer_leadership(self):
        self.handovers += 1

    @property
    def node(self):
        return self.cluster.snapshot.nodes["m1"]

    def boot(self, name, boot_id):
        node = copy_of(self.cluster.snapshot.nodes[name])
        node.description.boot_id = boot_id
        self.cluster.put(node)

    def deploy(self, *specs):
        for spec in specs:
            self.cluster.create(spec)
        self.cluster.run(10)

    async def start(self, *nodes, run_id="run", dry_run=False):
        request = StartRebootRequest(nodes=nodes, run_id=run_id, dry_run=dry_run)
        return (await self._call(RebootRpcs.StartReboot, request)).warnings

    async def advance(self, stages, **fields):
        """Go through the stages, and return what the first one that is not reached waits for."""
        for stage in stages.split():
            request = AdvanceRebootRequest(stage=f"STAGE_{stage}", **{"id": "m1", "run_id": "run"} | fields)
            if reason := (await self._call(RebootRpcs.AdvanceReboot, request)).waiting_for:
                return reason
        return ""

    async def _call(self, rpc, request):
        self.store.restore(self.cluster.snapshot)
        response = await rpc(RebootRpcs(self.store, self), request)
        self.cluster.now_ns = max(self.cluster.now_ns, self.store.snapshot.clock_ns)
        while self.store.proposed:
            self.cluster.commit(list(self.store.proposed.pop(0).changes))
        self.cluster.run(10)
        return response


@pytest.fixture
def run():
    return Run()


def database(name="db", replicas=1):
    spec = service_spec(name, replicas=replicas)
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=name + "{{.Task.Slot}}", target="/data")
    return spec


async def test_stateless_tasks_move_and_data_wait_for_a_new_boot(run):
    run.deploy(database(replicas=3), service_spec("web", replicas=3))
    (staying,) = (task for task in run.cluster.running("db") if task.node_id == "m1")
    await run.start("m1")
    assert await run.advance("MOVING WITHDRAWN BOOTING") == ""
    assert set(run.cluster.nodes_of("web")) == {"n2", "n3"}
    assert staying in run.cluster.running("db")
    assert [name for name, worker in run.cluster.workers.items() if "withdrawn" in worker.assignments] == ["m1"]
    assert "has not reported" in await run.advance("RESTORED", force=True)
    run.boot("m1", "second")
    assert "db has 2 of 3" in await run.advance("RESTORED")  # its old task still seems to run
    run.cluster.end_task(staying)
    run.cluster.run(30)
    assert await run.advance("RESTORED NONE NONE") == ""
    assert not run.node.HasField("reboot") and "withdrawn" not in run.cluster.workers["m1"].assignments


async def test_a_task_serves_until_its_replacement_does(run):
    run.deploy(service_spec("web", replicas=3))
    for worker in run.cluster.workers.values():
        worker.stuck.add("app:1")
    await run.start("m1")
    assert "web is moving" in await run.advance("MOVING WITHDRAWN")
    assert "m1" in run.cluster.nodes_of("web")


async def test_neither_a_task_without_another_place_nor_a_broken_service_holds_it_up(run):
    spread = service_spec("spread", replicas=4)
    spread.task.placement.max_replicas = 1
    run.deploy(spread)
    assert "spread has only 3 of 4" in (await run.start("m1", dry_run=True))[-1]
    await run.start("m1")
    assert await run.advance("MOVING WITHDRAWN RESTORED NONE") == ""


async def test_a_database_restarts_while_the_other_tasks_move(run):
    run.deploy(database(replicas=3))
    await run.start("m1")
    await run.advance("MOVING")
    for task in run.cluster.running("db"):
        run.cluster.end_task(task)
    run.cluster.run(30)
    assert run.cluster.nodes_of("db") == ["m1", "n2", "n3"]


async def test_it_waits_for_a_job(run):
    job = service_spec("job")
    job.global_job.SetInParent()
    run.deploy(job)
    await run.start("m1")
    assert (await run.advance("MOVING WITHDRAWN")).startswith("job still runs on m1, and has to end first;")
    for task in run.cluster.running("job"):
        run.cluster.end_task(task, TASK_STATE_COMPLETE)
    assert await run.advance("WITHDRAWN") == ""


async def test_a_dry_run_names_what_stops_without_a_quorum(run):
    mail = service_spec("mail", replicas=3)
    mail.task.on_disconnect = mail.task.ON_DISCONNECT_STOP
    run.deploy(mail)
    assert not await run.start("n2", dry_run=True)
    _, warning = await run.start("m1", dry_run=True)
    assert warning.startswith("Service mail stops on all nodes")


async def test_a_dry_run_says_what_will_be_down(run):
    once = service_spec("once")
    once.task.restart.condition = RestartPolicy.CONDITION_NONE
    run.deploy(database(), once, service_spec("single"), service_spec("web", replicas=2))
    quorum, *services = await run.start("m1", "n2", "n3", dry_run=True)
    assert quorum.startswith("With one manager")
    assert [warning.partition(":")[0] for warning in services] == [
        f"Service db is down while {run.cluster.nodes_of('db')[0]} reboots",
        "Service once stops and stays down",
        "Service single is down while it moves",
    ]
    assert not run.node.HasField("reboot")


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize(
    "earlier",
    [NODE_AVAILABILITY_ACTIVE, NODE_AVAILABILITY_PAUSE, NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE],
)
async def test_the_earlier_availability_returns(run, earlier, is_cancelled):
    run.cluster.set_availability("m1", earlier)
    await run.start("m1")
    await run.advance("MOVING MOVING WITHDRAWN")
    await (run.start() if is_cancelled else run.advance("RESTORED NONE"))
    assert run.node.spec.availability == earlier and not run.node.HasField("reboot")


async def test_the_leader_hands_over_and_the_quorum_is_checked_again_before_the_boot(run):
    run.store.members |= {name: MemberStatus(name, "", voter=True, reachable=True) for name in ("n2", "n3")}
    await run.start("m1")
    await run.advance("MOVING WITHDRAWN")
    assert run.handovers == 1
    run.store.members["n3"] = MemberStatus("n3", "", voter=True, reachable=False)
    assert "no quorum without m1" in await run.advance("BOOTING", ignore_budget=True)
    assert await run.advance("BOOTING", force=True) == ""


@pytest.mark.parametrize("override", ["ignore_budget", "force"])
async def test_a_budget_blocks_before_anything_changes_and_again_before_the_boot(run, override):
    members = database(replicas=3)
    members.max_unavailable = 1
    run.deploy(members)
    run.cluster.lose("n3")
    await run.start("m1")
    assert "budget of db" in await run.advance("MOVING")
    assert run.node.spec.availability == NODE_AVAILABILITY_ACTIVE
    assert await run.advance("MOVING WITHDRAWN", **{override: True}) == ""
    assert "budget of db" in await run.advance("BOOTING")


async def test_tasks_that_move_cost_no_budget(run):
    web = service_spec("web", replicas=6)
    web.max_unavailable = 1
    run.deploy(web)
    await run.start("m1")
    assert await run.advance("MOVING WITHDRAWN BOOTING") == ""


async def test_a_second_run_takes_over_and_must_finish_the_turn(run):
    await run.start("m1", "n2")
    await run.advance("MOVING")
    with pytest.raises(RefusedError, match="m1 has to be finished"):
        await run.start("n2", run_id="second")
    await run.start("m1", "n2", run_id="second")
    with pytest.raises(RefusedError, match="Another run"):
        await run.advance("WITHDRAWN")
    with pytest.raises(RefusedError, match="m1 has to be finished"):
        await run.advance("MOVING", id="n2", run_id="second")
    assert await run.advance("WITHDRAWN", run_id="second") == ""


async def test_a_node_that_a_user_activates_is_not_rebooted(run):
    await run.start("m1")
    await run.advance("MOVING WITHDRAWN")
    run.cluster.put(updated_node(run.node, UpdateNodeRequest(spec={"availability": NODE_AVAILABILITY_ACTIVE})))
    assert run.node.reboot.stage == NodeReboot.STAGE_DUE
    with pytest.raises(RefusedError, match="changed the availability"):
        await run.advance("BOOTING")


async def test_a_machine_that_leaves_during_its_turn_holds_up_no_other(run):
    await run.start("n2", "m1")
    await run.advance("MOVING WITHDRAWN", id="n2")
    left = copy_of(run.cluster.snapshot.nodes["n2"])
    left.status.left = True
    run.cluster.put(left)
    await run.start("m1")
    assert await run.advance("MOVING") == ""
