"""The same services share a volume in the same way, whatever ids they, their tasks and their nodes get."""

import itertools
import random
from typing import NamedTuple

import pytest
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Mount
from swarm_manager.core import planner
from swarm_manager.core.mounts.new_replicas import new_replica_warnings
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS

from tests.unit.core.simulated import SimulatedCluster, service_spec


def user(replicas=1, *, after=(), volumes=("store",), read_only=False, placement=None, **fields):
    spec = service_spec("", replicas=replicas)
    for volume in volumes:
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target=f"/{volume}", read_only=read_only)
    for name in after:
        spec.depends_on.add(service=name, condition="CONDITION_HEALTHY")
    spec.MergeFrom(ServiceSpec(task={"placement": placement}, **fields))
    return spec


def container():
    spec = user()
    spec.task.standalone.SetInParent()
    return spec


def affinity(service, **fields):
    return {"affinities": [{"kind": "service", "pattern": service, **fields}]}


ONE_COPY = "write the same files"
SEPARATE = "do not see each other's files"
UNSETTLED = "if they can start first"


class Shape(NamedTuple):
    """Services by name, the number of nodes that `web` gets, and what its first deploy says."""

    services: dict[str, ServiceSpec]
    copies: int
    warning: str = ""


def shared(**services):
    return Shape(services, copies=1, warning=ONE_COPY)


def separate(**services):
    return Shape(services, copies=3, warning=SEPARATE)


PLAIN = user(volumes=())
SLOW = service_spec("", image="slow")
ONE_PER_NODE = {"max_replicas": 1}
HOST_PORT = {"ports": [{"target_port": 80, "published_port": 80, "publish_mode": "PUBLISH_MODE_HOST"}]}
RECREATED = [{"path": "/store", "after": {"seconds": 1800}}]
SHAPES = {
    "with a writer": shared(web=user(3), writer=user()),
    "with a reader": shared(web=user(3), reader=user(read_only=True)),
    "with replicas": shared(web=user(3), worker=user(2)),
    "with a job": shared(web=user(3), init=user(replicated_job={"max_concurrent": 1, "total_completions": 1})),
    "with a constrained writer": shared(web=user(3), writer=user(placement={"constraints": ["node.hostname==b"]})),
    "with a volume of its own too": shared(web=user(3, volumes=("store", "own")), writer=user()),
    "within its limit": shared(web=user(3, placement={"max_replicas": 3}), writer=user()),
    "apart from another service": shared(web=user(3, placement=affinity("db", anti=True)), writer=user()),
    "after the writer": shared(web=user(3, after=["writer"]), writer=user()),
    "after a writer on one node": shared(web=user(3, after=["db"]), db=user(2, placement=affinity("db"))),
    "both after a third": shared(web=user(3, after=["db"]), writer=user(after=["db"]), db=PLAIN),
    "after more than the writer": shared(
        web=user(3, after=["db", "mq"]), writer=user(after=["db"]), db=PLAIN, mq=PLAIN
    ),
    "reading what one writes": Shape({"web": user(3, read_only=True), "writer": user()}, copies=1),
    "together by an affinity": Shape({"web": user(3, placement=affinity("web"))}, copies=1),
    "on the only node that it may have": Shape({"web": user(3, placement={"constraints": ["node.hostname==b"]})}, 1),
    "alone": separate(web=user(3)),
    "before the writer": separate(web=user(3), writer=user(after=["web"])),
    "both after a third, but before the writer": separate(
        web=user(3, after=["db"]), backup=user(after=["web"]), db=PLAIN
    ),
    "before a writer that waits for a third": separate(web=user(3), backup=user(after=["db"]), db=PLAIN),
    "before a writer that wants its node": separate(web=user(3), backup=user(placement=affinity("web"))),
    "after a third, with a writer that wants its node": separate(
        web=user(3, after=["db"]), backup=user(placement=affinity("web")), db=PLAIN
    ),
    "after less than the writer": separate(
        web=user(3, after=["db"]), backup=user(after=["db", "mq"]), db=PLAIN, mq=PLAIN
    ),
    "with a schedule": separate(
        web=user(3), backup=user(replicated_job={"max_concurrent": 1}, schedule={"expression": "0 3 * * *"})
    ),
    "with a standalone container": separate(web=user(3), tool=container()),
    "with a service without replicas": separate(web=user(3), backup=user(0)),
    "one per node": separate(web=user(3, placement=ONE_PER_NODE), backup=user()),
    "both one per node": separate(web=user(3, placement=ONE_PER_NODE), agent=user(3, placement=ONE_PER_NODE)),
    "with an anti-affinity": separate(web=user(3, placement=affinity("web", anti=True)), backup=user()),
    "with a port of the node": separate(web=user(3, endpoint=HOST_PORT), backup=user()),
    "recreated": Shape({"web": user(3, recreations=RECREATED), "backup": user()}, copies=3),
    "with a global service": separate(web=user(3), zagent=user(**{"global": {}})),
    "with a service that is kept apart": separate(web=user(3), zdb=user(3, placement=ONE_PER_NODE)),
    "that no one writes": Shape({"web": user(3, read_only=True)}, copies=3),
    "named after its slot": Shape({"web": user(3, volumes=["store-{{.Task.Slot}}"])}, copies=3),
}


class Deployed(SimulatedCluster):
    """Four nodes with random ids, on which services have been created in one commit."""

    def __init__(self, services, seed=0):
        super().__init__()
        chance = random.Random(seed)
        self._ids = (f"{chance.getrandbits(64):016x}" for _ in itertools.count())
        for name in chance.sample("abcd", 4):
            self.add_node(name)
        self.deploy(services)

    def deploy(self, services):
        made = [Service(id=next(self._ids), spec=spec) for spec in services.values()]
        for service, name in zip(made, services, strict=True):
            service.spec.annotations.name = name
        self.put(*made)
        self.warnings = list(new_replica_warnings(self.snapshot, self.service("web"), 0))
        self.begin()
        self.run(10)

    def begin(self):
        """Make the first plans in another way than all at once."""

    def tasks(self, name):
        return list(self.snapshot.tasks_of_service(self.service(name).id).values())

    def scale(self, name, replicas, **placement):
        spec = ServiceSpec(task={"placement": placement})
        spec.MergeFrom(self.service(name).spec)
        spec.replicated.replicas = replicas
        self.set_spec(name, spec)
        self.run(10)

    def copies(self, name="web"):
        return len(set(self.nodes_of(name)))


class DeployedInParts(Deployed):
    """The deploy is too large for one plan, so each has room for one service."""

    def begin(self):
        later = set(self.snapshot.services)
        while later:
            now, later = planner.split_dirty(self.snapshot, later, max_tasks=1)
            self.plan_for(now)

    def plan_for(self, dirty):
        later = planner.services_to_postpone(self.snapshot, dirty, max_tasks=1)
        made = planner.plan(self.snapshot, self.now, dirty, self._ids, covers=lambda key: key not in later)
        if made.changes:
            self.commit(made.changes)


class DeployedBeforeAnElection(DeployedInParts):
    """A new leader finds the deploy, and postpones most of it."""

    def begin(self):
        self.plan_for(planner.ALL)
        super().begin()


def interrupted_after(changes):
    class Interrupted(Deployed):
        def begin(self):
            self.plan_and_die(changes)

    return Interrupted


def check(shape, seed, deployed=Deployed):
    cluster = deployed(shape.services, seed)
    assert not cluster.snapshot.unassigned
    assert cluster.copies() == shape.copies
    assert bool(cluster.warnings) == bool(shape.warning)
    assert all(shape.warning in warning for warning in cluster.warnings)
    for name, spec in shape.services.items():
        if spec.task.container.mounts and not spec.HasField("global"):
            assert set(cluster.nodes_of(name)) <= set(cluster.nodes_of("web"))


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("seeds", [3, pytest.param(200, marks=pytest.mark.soak)])
def test_a_shape_has_one_outcome(shape, seeds):
    for seed in range(seeds):
        check(SHAPES[shape], seed)


#: In these, the order of placing matters most. The others are left to the soak.
SENSITIVE = ("one per node", "with a constrained writer", "with a global service", "with a service that is kept apart")
#: A standalone container comes with a request of its own, so no deploy that is split into plans has one.
OF_ONE_DEPLOY = [name for name in SHAPES if name != "with a standalone container"]
SOME_SHAPES = [pytest.param(name, marks=() if name in SENSITIVE else pytest.mark.soak) for name in OF_ONE_DEPLOY]


@pytest.mark.parametrize("shape", SOME_SHAPES)
@pytest.mark.parametrize("deployed", [DeployedInParts, DeployedBeforeAnElection])
def test_a_shape_has_its_outcome_also_in_several_plans(shape, deployed):
    for seed in range(3):
        check(SHAPES[shape], seed, deployed)


@pytest.mark.parametrize("shape", SOME_SHAPES)
def test_a_shape_has_its_outcome_also_if_only_a_part_of_the_plan_is_committed(shape):
    for changes in range(1, 7):
        check(SHAPES[shape], changes, interrupted_after(changes))


@pytest.mark.parametrize("deployed", [Deployed, DeployedInParts, DeployedBeforeAnElection])
def test_services_are_placed_in_an_order_that_no_id_decides(deployed):
    deploys = (deployed({"web": PLAIN, "db": PLAIN, "mq": PLAIN}, seed) for seed in range(5))
    assert len({tuple(cluster.nodes_of(name)[0] for name in ("web", "db", "mq")) for cluster in deploys}) == 1


class WithSlowImage(Deployed):
    """Tasks of `SLOW` come up only when all else has settled."""

    def begin(self):
        for worker in self.workers.values():
            worker.stuck.add("slow")
        self.run(10)

    def finish(self):
        for worker in self.workers.values():
            worker.stuck.clear()
        self.run(10)


@pytest.mark.parametrize("read_only", [True, False])
@pytest.mark.parametrize("needs", [["s3"], ["etcd", "s3"]])
def test_replicas_keep_separate_copies_beside_a_backup_that_waits_longer(needs, read_only):
    backup = user(after=needs, read_only=read_only)
    cluster = WithSlowImage({"web": user(3, after=["etcd"]), "backup": backup, "etcd": PLAIN, "s3": SLOW})
    cluster.finish()
    assert cluster.copies() == 3


def test_replicas_share_the_copy_of_a_service_whose_dependency_is_ready_sooner():
    cluster = WithSlowImage({"web": user(3, after=["db"]), "worker": user(after=["mq"]), "db": SLOW, "mq": PLAIN})
    cluster.finish()
    assert cluster.copies() == 1


def test_a_deploy_says_if_the_file_does_not_settle_which_service_is_first():
    cluster = Deployed({"web": user(3, after=["db"]), "worker": user(after=["mq"]), "db": PLAIN, "mq": PLAIN})
    (warning,) = cluster.warnings
    assert UNSETTLED in warning


def test_volumes_named_after_their_services_are_not_said_to_be_shared():
    cluster = Deployed({"web": user(3, volumes=["{{.Service.Name}}"]), "writer": user(volumes=["{{.Service.Name}}"])})
    (warning,) = cluster.warnings
    assert SEPARATE in warning


def test_a_service_that_is_deployed_while_the_replicas_wait_changes_nothing():
    cluster = WithSlowImage({"web": user(3, after=["db"]), "db": SLOW})
    cluster.now_ns += 2 * SECOND_NS
    cluster.deploy({"backup": user(after=["db"])})
    cluster.finish()
    assert cluster.copies() == 3


def test_a_deploy_says_that_replicas_write_the_copy_of_an_earlier_service():
    cluster = Deployed({"web": user(0), "writer": user()})
    service = copy_of(cluster.service("web"))
    service.spec.replicated.replicas = 3
    (warning,) = new_replica_warnings(cluster.snapshot, service, 0)
    assert ONE_COPY in warning


@pytest.mark.parametrize("name", ["web", "writer"])
def test_further_replicas_of_either_service_share(name):
    cluster = Deployed({"web": user(), "writer": user()})
    cluster.scale(name, 3)
    assert cluster.nodes_of(name) == cluster.nodes_of("web")[:1] * 3


@pytest.mark.parametrize("name", ["web", "writer"])
def test_further_replicas_that_are_kept_apart_get_their_own_copies(name):
    cluster = Deployed({"web": user(), "writer": user()})
    cluster.scale(name, 3, max_replicas=1)
    assert cluster.copies(name) == 3


def test_replicas_go_on_sharing_without_the_other_service():
    cluster = Deployed({"web": user(2), "writer": user()})
    cluster.remove("writer")
    cluster.scale("web", 3)
    assert cluster.copies() == 1


def test_a_service_that_comes_later_changes_nothing():
    cluster = Deployed({"web": user(2)})
    cluster.deploy({"backup": user()})
    cluster.scale("web", 3)
    assert cluster.copies() == 3


def test_a_dependency_that_runs_already_changes_nothing():
    cluster = Deployed({"db": PLAIN, "web": user(0)})
    cluster.update("web", replicas=3)
    cluster.deploy({"backup": user(after=["db"])})
    assert cluster.copies() == 3


def test_replicas_whose_copies_were_deleted_join_with_an_affinity():
    cluster = Deployed({"web": user(3)})
    cluster.scale("web", 1)
    (volume,) = map(copy_of, cluster.snapshot.volumes.values())
    volume.displaced.extend(volume.data[1:])  # as `volume rm --node` leaves it
    del volume.data[1:]
    cluster.put(volume)
    cluster.scale("web", 3, **affinity("web"))
    assert cluster.nodes_of("web") == [volume.data[0].node_id] * 3


def test_a_new_replica_that_an_affinity_brings_to_the_others_is_said_to_share():
    cluster = Deployed({"web": user(placement=affinity("web"))})
    service = copy_of(cluster.service("web"))
    service.spec.replicated.replicas = 2
    (volume,) = map(copy_of, cluster.snapshot.volumes.values())
    volume.data[0].state = volume.data[0].STATE_PRESENT
    cluster.put(volume)
    (warning,) = new_replica_warnings(cluster.snapshot, service, 1)
    assert "writes the same files" in warning
