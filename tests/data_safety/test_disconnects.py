"""A service that stops on a disconnect never runs twice, and always runs again."""

from random import Random

import pytest
from swarm_api.control_pb2 import DeployStackRequest, RemoveNodeRequest
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE, UpdateConfig
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.times import SECOND_NS

from tests.data_safety.backup_run import BackupRun
from tests.data_safety.project import STACK, Entry
from tests.data_safety.run import Run, parse, play, seeded_run
from tests.data_safety.world import HOSTS

pytestmark = pytest.mark.rest

DEPLOY = "deploy db none 1 on_disconnect=stop"
STEPS = (
    *("cut {host}", "silence 20", "silence 50") * 2,
    *("heal {host}", "reboot {host}", "restart-daemon {host}", "drain {host}", "node-rm {host}", "failover 1"),
    *("scale db {count}", "stop; start", "down; up", "rollback", "deploy db {volume} {mode} on_disconnect=stop"),
)


def places(run: Run, steps: str) -> list[str]:
    """Take the steps, and return the machine of each container that runs then."""
    for step in parse(steps):
        run.take(step)
    return [host.name for host in run.world.hosts.values() for _ in host.running()]


@pytest.mark.parametrize("seed", range(8))
def test_random_sequences(seed: int) -> None:
    random = Random(seed)
    choices = {"host": ("n1", *HOSTS), "count": "012", "volume": ("none", "a"), "mode": ("1", "2", "global")}
    steps = [
        step.format(**{key: random.choice(words) for key, words in choices.items()}) + random.choice(("", " +1", " +9"))
        for step in (STEPS[-1], *random.choices(STEPS, k=10))
    ]
    play(parse("; ".join(steps)), seed)


@pytest.mark.parametrize(
    "meanwhile",
    ["sleep", "drain n1", "node-rm n1", "scale db 0; scale db 1", "down; up", "deploy db none 1 on_disconnect=replace"],
)
def test_nothing_shortens_the_wait(meanwhile: str) -> None:
    with seeded_run(0) as run:
        assert places(run, f"{DEPLOY}; cut n1; {meanwhile}; silence 40") == ["n1"]
        assert places(run, "silence 20") == []
        (successor,) = places(run, "silence 5")
        assert places(run, "heal n1") == [successor]


def test_a_service_that_is_deployed_again_waits_for_a_node_that_is_not_yet_down() -> None:
    with seeded_run(0) as run:
        assert places(run, DEPLOY) == ["n1"]
        run.world.hosts["n1"].is_cut = True
        assert places(run, "drain n1 +0; down; up") == ["n1"]
        assert places(run, "cut n1; silence 65") == ["n2"]


def test_a_task_from_before_the_key_is_not_presumed_to_stop() -> None:
    with seeded_run(0) as run:
        assert places(run, f"deploy db none 1 on_disconnect=keep; cut n1; {DEPLOY}; silence 600") == ["n1"]
        assert len(places(run, "heal n1")) == 1


def test_a_successor_that_already_has_a_node_waits_and_says_why() -> None:
    with seeded_run(0) as run:
        assert places(run, f"{DEPLOY}; drain n1 +1; cut n1") == ["n1"]
        assert "cut off" in progress(run.world.snapshot, run.world.service("s_db").id).waiting_for
        (successor,) = run.remedies.waiting()
        assert successor.node_id and "until n1 has been silent" in run.as_listed(successor).status.err


class StartFirstRun(Run):
    def release(self, image: int, *, allow_overlap: bool = False) -> str:
        spec = Entry("db", option="on_disconnect=stop", image=image).spec()
        spec.update.order, spec.update.allow_overlap = UpdateConfig.ORDER_START_FIRST, allow_overlap
        return " ".join(self._manager.request(DeployStackRequest(name=STACK, services=[spec])).warnings)


def test_start_first_gets_a_warning_unless_the_overlap_is_allowed() -> None:
    with seeded_run(0, StartFirstRun) as run:
        assert run.release(1, allow_overlap=True) == ""
        assert "runs twice" in run.release(1)
        assert run.release(2) == ""


def test_maintenance_keeps_a_task_only_until_it_has_a_successor() -> None:
    with seeded_run(0, StartFirstRun) as run:
        run.release(1)
        assert places(run, "sleep") == ["n1"]
        run.world.set_availability(run.world.hosts["n1"].node_id, NODE_AVAILABILITY_MAINTENANCE)
        assert places(run, "cut n1; silence 65") == []
        (old,) = run.world.snapshot.tasks.values()
        assert not old.status.disconnected
        run.release(2)
        places(run, "silence 1; silence 1 +0")
        assert run.world.snapshot.tasks[old.id].status.disconnected


class StoppingBackupRun(BackupRun):
    def up(self):
        self._spec.task.on_disconnect = TaskSpec.ON_DISCONNECT_STOP
        super().up()

    def restore_after(self, seconds):
        policy = self._spec.backups[0].policy
        policy.restore_after.FromSeconds(int(seconds))
        policy.stays_live = True
        self.up()

    def maintain(self, host):
        self.world.set_availability(host.node_id, NODE_AVAILABILITY_MAINTENANCE)

    def node_rm(self, host):
        self._ask(RemoveNodeRequest(id=host.node_id, force=True))

    def minutes(self, count):
        self.world.now_ns += int(count) * 60 * SECOND_NS


AUTOMATIC_RESTORE = "restore-after 10; cut n1 +9; minutes 1 +60"


@pytest.mark.parametrize(
    "steps",
    [
        "cut n1; restore +60",
        "cut n1; restore +60; minutes 59 +60",
        "cut n1; node-rm n1; restore +60",
        "maintain n1; cut n1; restore +60",
        AUTOMATIC_RESTORE,
    ],
)
def test_a_restore_writes_nothing_while_the_task_may_run(steps: str) -> None:
    with seeded_run(0, StoppingBackupRun) as run:
        assert places(run, f"set-up volume live last; {steps}") == ["n1"]
        assert [host.name for host in run.world.hosts.values() if host.disk] == ["n1"]
        assert places(run, "silence 65") in (["n2"], ["n3"])


def test_a_node_that_returns_while_the_restore_waits_keeps_its_data() -> None:
    with seeded_run(0, StoppingBackupRun) as run:
        assert places(run, f"set-up volume live last; {AUTOMATIC_RESTORE}; silence 60 +60") == []
        assert places(run, "heal n1") == ["n1"]
        assert "n1 is back with the newer data" in run.notes()[0]


def test_a_short_outage_stops_nothing() -> None:
    with seeded_run(0) as run:
        assert places(run, f"{DEPLOY}; cut n1; silence 40; restart-daemon n1; heal n1") == ["n1"]
        assert len(run.world.snapshot.tasks) == 1
