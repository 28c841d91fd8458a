"""When a task takes over its slot's container. The scenarios `kept_containers` have the everyday cases."""

import pytest
from swarm_api.kinds import VOLUME
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_PENDING, TASK_STATE_RUNNING
from swarm_manager.core.orchestrate.volumes.lost_copies import restored
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import WorkerWithContainers, service_spec
from tests.unit.orchestrate.staged import Staged


def containers(stage, name="web"):
    return [task.status.container.container_id for task in stage.cluster.running(name)]


def keeps(stage, commands, name="web"):
    before = containers(stage, name)
    stage.play(f"{commands}; run 100")
    assert len(containers(stage, name)) == len(before) > 0
    return containers(stage, name) == before


@pytest.mark.parametrize(("template", "is_kept"), [("Task.ID", False), ("Task.Name", False), ("Task.Slot", True)])
def test_a_container_that_knows_its_task_is_not_handed_on(template, is_kept):
    stage, spec = Staged("nodes a"), service_spec("web")
    spec.task.container.env.append(f"ME={{{{.{template}}}}}")
    stage.cluster.create(spec)
    stage.play("run 20")
    assert keeps(stage, "end web.1") == is_kept


def test_a_sidecar_keeps_its_container_as_long_as_its_partner():
    stage, spec = Staged("nodes a b; create web"), service_spec("side", networks=("service:web",))
    stage.cluster.create(spec)
    stage.play("run 20")
    assert keeps(stage, "end side.1", "side")
    assert keeps(stage, "end web.1", "side")
    assert not keeps(stage, "recreate web", "side")


def test_a_restore_gives_one_new_container():
    stage = Staged("nodes a; create web volume=data; run 20")
    before = containers(stage)
    stage.play("stop web; run 20")
    stage.cluster.put(restored(stage.cluster.snapshot.named(VOLUME, "data"), "a", "a", stage.cluster.now))
    stage.play("start web; run 20")
    assert containers(stage) not in (before, [])
    assert keeps(stage, "end web.1")


def test_tasks_that_never_started_hand_the_container_on_beyond_the_history_limit():
    stage = Staged("nodes a; create web; run 20")
    cluster = copy_of(stage.cluster.snapshot.cluster)
    cluster.spec.task_history_limit = 1
    stage.cluster.put(cluster)
    assert keeps(stage, "broken app:1 rejected; end web.1; run 200; broken app:1 ok")


def test_a_release_that_failed_beside_the_old_task_leaves_that_its_container():
    stage = Staged("nodes a; create web order=start-first on-failure=rollback; run 20; broken app:2")
    assert keeps(stage, "update web image=app:2; run 100; stop web; run 20; start web")


def test_a_start_fills_the_slots_that_were_stopped():
    stage = Staged("nodes a; create web replicas=3; run 20; end web.1; plan; update web replicas=2; run 20")
    stage.play("broken app:1; end web.2; run 6; update web replicas=1; broken app:1 ok; run 20")
    assert [task.slot for task in stage.cluster.running("web")] != [1]
    assert keeps(stage, "stop web; run 20; start web")


def test_a_start_waits_for_the_next_run_of_a_one_shot():
    stage = Staged("nodes a; create seed restart=none; create web depends=seed:completed; run 20; complete seed")
    stage.play("run 20; stop web; stop seed; run 20; start seed; start web; run 20")
    assert [task.status.state for task in stage.cluster.wanted("web")] == [TASK_STATE_PENDING]


def test_failures_before_a_stop_use_up_no_attempts():
    stage = Staged("nodes a; create web max-attempts=1 restart-delay=1; run 20; end web.1; run 20")
    assert keeps(stage, "stop web; run 20; start web; run 20; end web.1")


@pytest.mark.parametrize("command", ["pause a", "drain a", "lose a"])
def test_no_replica_waits_for_its_container(command):
    stage = Staged("nodes a; create web; run 20; nodes b")
    stage.play(f"stop web; run 20; {command}; start web; run 20")
    assert stage.cluster.nodes_of("web") == ["b"]


@pytest.mark.parametrize("volume", ["data", "data-{{.Task.Slot}}", "data:nfs"])
def test_a_replica_with_any_volume_stays_although_another_node_is_empty(volume):
    stage = Staged(f"nodes a; create other; create web volume={volume}; run 20; nodes b")
    assert keeps(stage, "end web.1")


class Server(WorkerWithContainers):
    """Its tasks listen on a port, unless they exit with 0 at once because their container is `stale`."""

    def __init__(self, node_id):
        super().__init__(node_id)
        self.stale, self.listens = set(), True

    def step(self):
        reports = super().step()
        for news in reports:
            status = news.status
            if status.state != TASK_STATE_RUNNING:
                continue
            if status.container.container_id in self.stale:
                status.state = self.states[news.task_id] = TASK_STATE_COMPLETE
            else:
                status.container.sockets.decide = True
                status.container.sockets.ports[:] = [80] if self.listens else []
        return reports


def staged_server(options, *, listens=True):
    stage = Staged("nodes a")
    worker = stage.cluster.workers["a"] = Server("a")
    worker.listens = listens
    stage.play(f"return a; create web {options}; run 20")
    return stage, worker


@pytest.mark.parametrize("options", ["", "publish=8080:80"])
@pytest.mark.parametrize("commands", ["restart web", "end web.1", "stop web; run 20; start web"])
def test_a_server_that_exits_with_0_because_of_its_files_gets_a_new_container(options, commands):
    stage, worker = staged_server(options)
    worker.stale.update(containers(stage))
    assert not keeps(stage, f"{commands}; run 300")
    assert sum(task.set_aside for task in stage.cluster.tasks("web")) == 1


@pytest.mark.parametrize("options", ["", "publish=8080:80"])
@pytest.mark.parametrize("listens", [False, True])
def test_a_short_job_that_is_always_restarted_keeps_its_container(options, listens):
    stage, worker = staged_server(options, listens=listens)
    stage.play("restart web")
    for _ in range(12):
        while not stage.cluster.running("web"):
            stage.play("run 1")
        stage.play("run 1; complete web; run 1")
    assert len(worker.containers) > 12
    assert len(set(worker.containers.values())) == 1
