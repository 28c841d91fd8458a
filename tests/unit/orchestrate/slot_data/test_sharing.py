"""The same services share a volume in the same way, whatever ids they, their tasks and their nodes get."""

import itertools
import random
from typing import NamedTuple

import pytest
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount
from swarm_manager.core import planner
from swarm_manager.core.mounts.shared_copies import obstacles
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def user(replicas=1, *, after=(), volumes=("store",), read_only=False, placement=None, key=None, image="app", **fields):
    spec = service_spec("", replicas=replicas, image=image)
    for volume in volumes:
        mount = Mount(type=Mount.TYPE_VOLUME, source=volume, target=f"/{volume}", read_only=read_only, per_replica=key)
        spec.task.container.mounts.append(mount)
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


class Shape(NamedTuple):
    """Services by name, the number of nodes that `web` gets, and whether a deploy would refuse that."""

    services: dict[str, ServiceSpec]
    copies: int
    is_refused: bool = False


def shared(**services):
    return Shape(services, copies=1)


def separate(**services):
    return Shape(services, copies=3)


def refused(**services):
    """A rollback or a restore may still bring it, and then no two replicas get the same files."""
    return Shape(services, copies=3, is_refused=True)


PLAIN = user(volumes=())
ONE_PER_NODE = {"max_replicas": 1}
HOST_PORT = {"ports": [{"target_port": 80, "published_port": 80, "publish_mode": "PUBLISH_MODE_HOST"}]}
RECREATED = [{"path": "/store", "after": {"seconds": 1800}}]
DUMPED = [{"path": "/store", "policy": {"database": "DATABASE_MYSQL"}}]
SHAPES = {
    "alone": shared(web=user(3)),
    "with a writer": shared(web=user(3), writer=user()),
    "with a reader": shared(web=user(3), reader=user(read_only=True)),
    "with replicas": shared(web=user(3), worker=user(2)),
    "with a job": shared(web=user(3), init=user(replicated_job={"max_concurrent": 1, "total_completions": 1})),
    "with a constrained writer": shared(web=user(3), writer=user(placement={"constraints": ["node.hostname==b"]})),
    "with a volume of its own too": shared(web=user(3, volumes=("store", "own")), writer=user()),
    "with a standalone container": shared(web=user(3), tool=container()),
    "with a global service": shared(web=user(3), zagent=user(**{"global": {}})),
    "after a global service": shared(web=user(3), agent=user(**{"global": {}})),
    "within its limit": shared(web=user(3, placement={"max_replicas": 3}), writer=user()),
    "apart from another service": shared(web=user(3, placement=affinity("db", anti=True)), writer=user()),
    "rather apart": shared(web=user(3, placement=affinity("web", anti=True, soft=True))),
    "after the writer": shared(web=user(3, after=["writer"]), writer=user()),
    "before the writer": shared(web=user(3), writer=user(after=["web"])),
    "after another service than the writer": shared(
        web=user(3, after=["db"]), writer=user(after=["mq"]), db=PLAIN, mq=PLAIN
    ),
    "reading what one writes": shared(web=user(3, read_only=True), writer=user()),
    "reading what one writes later": shared(web=user(3, read_only=True), writer=user(after=["web"])),
    "a database that may share": shared(web=user(3, image="redis", key=False)),
    "with the key": separate(web=user(3, key=True)),
    "with the key, after a backup": separate(web=user(3, key=True), backup=user(key=True)),
    "with the key, before a backup": separate(web=user(3, key=True), zbackup=user(key=True)),
    "with the key and readers on each node": separate(
        web=user(3, key=True), agent=user(3, key=True, read_only=True, placement=ONE_PER_NODE)
    ),
    "with the label": separate(web=user(3, annotations={"labels": {"swarm.per-replica": "true"}})),
    "a database with the key": separate(web=user(3, image="postgres:17", key=True)),
    "recreated": separate(web=user(3, recreations=RECREATED), backup=user()),
    "named after its slot": separate(web=user(3, volumes=["store-{{.Task.Slot}}"])),
    "that no one writes, one per node": separate(web=user(3, read_only=True, placement=ONE_PER_NODE)),
    "one per node": refused(web=user(3, placement=ONE_PER_NODE), backup=user()),
    "one per node, against the key": refused(web=user(3, placement=ONE_PER_NODE, key=False)),
    "with an anti-affinity": refused(web=user(3, placement=affinity("web", anti=True)), backup=user()),
    "with a port of the node": refused(web=user(3, endpoint=HOST_PORT), backup=user()),
    "a database": refused(web=user(3, image="docker.io/bitnami/postgresql:17")),
    "backed up as a database": refused(web=user(3, backups=DUMPED)),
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
        self.is_refused = self.has_obstacle()
        self.begin()
        self.run(10)

    def begin(self):
        """Make the first plans in another way than all at once."""

    def has_obstacle(self):
        return any(obstacles(self.snapshot, self.service("web"), {}))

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
    assert cluster.is_refused == shape.is_refused
    for name, spec in shape.services.items():
        if spec.task.container.mounts and not spec.HasField("global"):
            assert set(cluster.nodes_of(name)) <= set(cluster.nodes_of("web"))


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("seeds", [3, pytest.param(200, marks=pytest.mark.soak)])
def test_a_shape_has_one_outcome(shape, seeds):
    for seed in range(seeds):
        check(SHAPES[shape], seed)


#: In these, the order of placing matters most. The others are left to the soak.
SENSITIVE = (
    "with the key, after a backup",
    "with the key and readers on each node",
    "with a constrained writer",
    "with a global service",
)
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


@pytest.mark.parametrize("name", ["web", "writer"])
def test_further_replicas_of_either_service_share(name):
    cluster = Deployed({"web": user(), "writer": user()})
    cluster.scale(name, 3)
    assert cluster.nodes_of(name) == cluster.nodes_of("web")[:1] * 3


def test_replicas_that_share_need_no_other_service():
    cluster = Deployed({"web": user(2), "writer": user()})
    cluster.remove("writer")
    cluster.scale("web", 3)
    assert cluster.copies() == 1


def test_a_replica_with_the_key_waits_for_a_node_of_its_own():
    cluster = Deployed({"web": user(5, key=True)})
    assert cluster.copies() == 4
    (waiting,) = cluster.snapshot.unassigned.values()
    assert "the data of another replica" in waiting.status.err


def test_replicas_that_read_get_no_empty_copy_of_what_another_service_writes():
    cluster = Deployed({"web": user(3, read_only=True, placement=ONE_PER_NODE), "writer": user()})
    assert cluster.nodes_of("web") == cluster.nodes_of("writer")


def split(replicas):
    """Return replicas with separate copies and without the key, as 0.7 has left them."""
    cluster = Deployed({"web": user(replicas, key=True)})
    before = {task.id for task in cluster.tasks("web")}
    spec = copy_of(cluster.service("web").spec)
    spec.task.container.mounts[0].ClearField("per_replica")
    cluster.set_spec("web", spec)
    cluster.run(10)
    assert {task.id for task in cluster.tasks("web")} == before
    return cluster


def give_up_all_but_first(cluster):
    (volume,) = map(copy_of, cluster.snapshot.volumes.values())
    volume.displaced.extend(volume.data[1:])  # as `volume rm --node` leaves it
    del volume.data[1:]
    cluster.put(volume)
    return volume.data[0].node_id


def test_a_volume_with_several_copies_keeps_them_and_asks_for_the_key():
    cluster = split(3)
    nodes = cluster.nodes_of("web")
    cluster.update("web", image="other")
    cluster.run(60)
    assert cluster.nodes_of("web") == nodes
    assert cluster.has_obstacle()


def test_a_replica_whose_separate_copy_is_given_up_does_not_join_another():
    cluster = split(2)
    (volume,) = cluster.snapshot.volumes.values()
    cluster.lose(volume.data[1].node_id)
    cluster.run(10)
    give_up_all_but_first(cluster)
    cluster.run(10)
    assert cluster.copies() == 2


def test_replicas_whose_copies_were_deleted_join_the_one_that_is_left():
    cluster = split(3)
    cluster.scale("web", 1)
    node = give_up_all_but_first(cluster)
    cluster.scale("web", 3)
    assert cluster.nodes_of("web") == [node] * 3
    assert not cluster.has_obstacle()


def test_until_finalize_the_replicas_of_a_volumes_only_service_stay_separate():
    cluster = Deployed({"web": user(0)})
    record = copy_of(cluster.snapshot.cluster)
    record.version = "0.7"
    cluster.put(record)
    cluster.scale("web", 3)
    assert cluster.copies() == 3


@pytest.mark.parametrize(("replicas", "key", "most_at_once"), [(2, None, 3), (1, None, 1), (2, True, 2)])
def test_a_task_starts_first_only_beside_another_replica(replicas, key, most_at_once):
    cluster = Deployed({"web": user(replicas, key=key, update={"order": "ORDER_START_FIRST", "parallelism": 1})})
    cluster.update("web", image="other")
    most = 0
    while cluster.plan() or cluster.step_workers():
        most = max(most, sum(task.status.state == TASK_STATE_RUNNING for task in cluster.tasks("web")))
    assert most == most_at_once
