"""Records data of this build, for the tests of later builds (see tests/data/README.md).

    python -m tests.unit.core.record_history tests/data/NAME

writes to that folder

    history.jsonl.xz    entries and the state that the state machine made of them
    manager.tar.xz      the disk of a manager (`keys` and `raft`) and the state that it holds (`state`)

The history uses every kind of object and of change: updates, rollbacks, canaries, jobs and schedules, networks, secrets
and configs that are renewed, nodes that are lost and removed, stacks, conflicts, repeated requests, a cluster reset.
"""

import asyncio
import hashlib
import json
import lzma
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from google.protobuf.duration_pb2 import Duration
from swarm_api.epochs import first_index
from swarm_api.objects_pb2 import Cluster, Config, Node, ObjectKind, Restoration, Secret, Service, Stack
from swarm_api.releases import RELEASE
from swarm_api.specs_pb2 import CronSchedule, ServiceSpec
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import NodeAvailability, NodeRole, PortConfig, Share, TaskState, UpdateConfig
from swarm_manager.control.service_updates import paused, promoted, resumed, rolled_back, with_spec
from swarm_manager.control.versions import plan_update
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.state.codec import dump, in_order
from swarm_manager.core.state.machine import Committed, Conflict, apply
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.manager.test_store import started

EPOCH = 3


def history(cluster: SimulatedCluster) -> None:
    """All of it, on a cluster of four nodes."""
    files_and_networks(cluster)
    services_of_all_modes(cluster)
    updates(cluster)
    jobs_and_schedules(cluster)
    conflicts_and_repetitions(cluster)
    nodes_come_and_go(cluster)
    removals(cluster)


def files_and_networks(cluster: SimulatedCluster) -> None:
    settings = copy_of(cluster.snapshot.cluster or Cluster())
    settings.spec.annotations.name = "recorded"
    settings.spec.task_history_limit = 2
    settings.spec.address_pools.append("10.32.0.0/12")
    settings.root_ca.certificate_pem, settings.root_ca.key_pem = b"a certificate", b"a key"
    settings.version = str(RELEASE)
    cluster.put(settings)
    cluster.add_network("front", "10.9.0.0/24")
    cluster.add_network("back")
    cluster.add_network("spare")
    secret, config = Secret(id="secret-1"), Config(id="config-1")
    secret.spec.annotations.name, secret.spec.data = "password", b"\x00first"
    config.spec.annotations.name, config.spec.data = "settings", b"level = 1\n"
    cluster.put(secret, config)
    for name in ("shop", "blog"):
        stack = Stack(id=f"stack-{name}", source="services: {web: {image: app}}")
        stack.annotations.name = name
        cluster.put(stack)


def services_of_all_modes(cluster: SimulatedCluster) -> None:
    web = service_spec("web", image="web:1", replicas=4, networks=("net-front", "net-back"))
    web.annotations.labels.update({"tier": "front", "owner": "shop", "b": "2", "a": "1"})
    web.endpoint.ports.add(target_port=80, published_port=8080)
    web.endpoint.ports.add(target_port=443)
    web.task.container.secrets.add(secret_id="secret-1", secret_name="password")
    web.task.container.configs.add(config_id="config-1", config_name="settings")
    web.task.resources.reservations.nano_cpus = 250_000_000
    web.task.resources.reservations.generic["gpu"] = 0
    web.update.parallelism = 2
    web.update.failure_action = UpdateConfig.FAILURE_ACTION_ROLLBACK
    web.update.monitor.CopyFrom(Duration(seconds=5))
    cluster.create(web)
    agent = service_spec("agent", image="agent:1")
    getattr(agent, "global").SetInParent()
    agent.endpoint.ports.add(target_port=9000, published_port=9000, publish_mode=PortConfig.PUBLISH_MODE_HOST)
    cluster.create(agent)
    late = service_spec("late", image="late:1", replicas=2)
    late.depends_on.add(service="web")
    late.task.placement.constraints.append("node.labels.disk == none")  # waits for a node
    cluster.create(late)
    cluster.run(60)


def give(cluster: SimulatedCluster, name: str, spec: ServiceSpec, canary: Share | None = None) -> None:
    """As a user's request does it."""
    cluster.put(with_spec(cluster.service(name), spec, cluster.now, canary))


def updates(cluster: SimulatedCluster) -> None:
    for number in range(2, 14):  # more revisions than are kept; every other one replaces tasks
        spec = copy_of(cluster.service("web").spec)
        spec.task.container.image = f"web:{number // 2}"
        spec.annotations.labels["number"] = str(number)
        give(cluster, "web", spec)
        cluster.run(1)
    cluster.run(60)
    cluster.put(rolled_back(cluster.service("web"), 0, cluster.now))
    cluster.run(60)
    for worker in cluster.workers.values():
        worker.broken_images["web:broken"] = TaskState.TASK_STATE_FAILED
    cluster.update("web", image="web:broken")
    cluster.run(120)  # it fails and is rolled back
    spec = copy_of(cluster.service("web").spec)
    spec.task.container.image = "web:canary"
    give(cluster, "web", spec, Share(percent=25))
    cluster.run(60)
    give(cluster, "web", scaled(cluster.service("web").spec, 5))  # continues with the canary
    cluster.put(promoted(cluster.service("web"), "somebody", cluster.now))
    cluster.plan()
    cluster.put(paused(cluster.service("web"), "somebody", cluster.now))
    cluster.run(10)
    give(cluster, "web", scaled(cluster.service("web").spec, 4))  # stays paused
    cluster.put(resumed(cluster.service("web"), "somebody", cluster.now))
    cluster.run(60)
    cluster.put(paused_update(cluster, "agent", "agent:2"))
    cluster.update("agent", image="agent:3")  # a new update does not inherit "paused"
    cluster.run(60)
    for old, data in ((cluster.snapshot.secrets["secret-1"], b"second"), (cluster.snapshot.configs["config-1"], b"2")):
        renew(cluster, old, data)
        cluster.run(60)


def scaled(spec: ServiceSpec, replicas: int) -> ServiceSpec:
    changed = copy_of(spec)
    changed.replicated.replicas = replicas
    return changed


def paused_update(cluster: SimulatedCluster, name: str, image: str) -> Service:
    cluster.update(name, image=image)
    cluster.plan()
    return paused(cluster.service(name), "", cluster.now)


def renew(cluster: SimulatedCluster, old: Secret | Config, data: bytes) -> None:
    """Other data under the same name, and the services that use it follow."""
    spec = copy_of(old.spec)
    spec.data = data
    renewal = plan_update(cluster.snapshot, old, spec, cluster.now)
    edit = ChangeSetBuilder()
    renewal.record(edit, cluster.snapshot)
    for user in renewal.users:
        edit.update(user)
    cluster.commit(list(edit.change_set.changes))


def jobs_and_schedules(cluster: SimulatedCluster) -> None:
    job = service_spec("migrate", image="migrate:1", networks=("net-back",))
    job.replicated_job.total_completions, job.replicated_job.max_concurrent = 3, 2
    cluster.create(job)
    nightly = service_spec("nightly", image="nightly:1")
    nightly.global_job.SetInParent()
    nightly.schedule.expression = "*/10 * * * *"
    nightly.schedule.concurrency = CronSchedule.CONCURRENCY_REPLACE
    nightly.schedule.history_limit = 2
    cluster.create(nightly)
    for _ in range(2):
        finish(cluster, "migrate")
        spec = copy_of(cluster.service("migrate").spec)
        spec.task.force_update += 1  # runs once more
        give(cluster, "migrate", spec)
    for _ in range(4):
        cluster.run(600)
        finish(cluster, "nightly")


def finish(cluster: SimulatedCluster, name: str) -> None:
    for _ in range(3):
        cluster.run()
        for task in cluster.running(name):
            cluster.end_task(task, TaskState.TASK_STATE_COMPLETE)


def conflicts_and_repetitions(cluster: SimulatedCluster) -> None:
    def refused(*changes: Change) -> None:
        assert isinstance(cluster.propose(list(changes)), Conflict)

    web = cluster.service("web")
    stale = cluster.change(web)
    cluster.put(web)  # without a change of the spec
    refused(stale)
    same_name, same_port = Service(id="other", spec=web.spec), Service(id="other", spec=web.spec)
    same_port.spec.annotations.name = "other"
    refused(cluster.change(same_name))
    refused(cluster.change(Config(id="config-9")), cluster.change(same_port))
    refused(cluster.change(same_port))
    refused(cluster.change(Cluster(id="another")))
    task = copy_of(cluster.tasks("web")[-1])
    task.desired_state = TaskState.TASK_STATE_NEW
    refused(cluster.change(task))
    spare = Service(id="s-spare", spec=service_spec("spare"))
    request = [cluster.change(spare)]
    first, again = cluster.propose(request, "request-1"), cluster.propose(request, "request-1")
    assert isinstance(first, Committed)
    assert again == Committed(first.index, first.reply, repeated=True)
    cluster.run()


def nodes_come_and_go(cluster: SimulatedCluster) -> None:
    cluster.lose("n2")
    cluster.run(60)
    cluster.connect("n2")
    cluster.run(10)
    cluster.set_availability("n3", NodeAvailability.NODE_AVAILABILITY_DRAIN)
    cluster.run(30)
    cluster.lose("n4")
    cluster.remove_node("n4")
    cluster.set_availability("n3", NodeAvailability.NODE_AVAILABILITY_ACTIVE)
    cluster.run(60)
    for node_id in ("n1", "n2"):
        manager = copy_of(cluster.snapshot.nodes[node_id])
        manager.spec.role = manager.role = NodeRole.NODE_ROLE_MANAGER
        manager.manager_address = f"10.0.0.{node_id[1]}:2377"
        cluster.put(manager)


def removals(cluster: SimulatedCluster) -> None:
    cluster.remove("spare")
    cluster.remove("agent")
    leaving = copy_of(cluster.snapshot.networks["net-spare"])
    leaving.pending_delete = True
    cluster.put(leaving)
    stack = cluster.snapshot.stacks["stack-blog"]
    cluster.commit([Change(kind=ObjectKind.OBJECT_KIND_STACK, id=stack.id, delete=True)])
    cluster.run(30)


def reset(cluster: SimulatedCluster) -> Snapshot:
    """The state with which another manager continues alone."""
    restoration = Restoration(epoch=EPOCH, restored_at=cluster.now, taken_at=cluster.now)
    restoration.nodes_due.CopyFrom(timestamp(cluster.now_ns + 300 * SECOND_NS))
    node = Node(id="n9", manager_address="10.9.9.9:2377")
    return reset_cluster(cluster.snapshot, ClusterReset(node, first_index(EPOCH, cluster.snapshot.index), restoration))


def record(cluster: SimulatedCluster) -> Iterator[dict[str, object]]:
    """The records: entries, each with a digest of the state after it, and snapshots as they are written to disk."""
    history(cluster)
    yield from entries(cluster, Snapshot())
    after = reset(cluster)
    yield {"starts_from": b"".join(dump(after)).hex()}
    cluster.restart_from(after)
    for node_id in ("n1", "n2", "n3"):
        cluster.connect(node_id)
    cluster.update("web", image="web:after")
    cluster.run(600)
    yield from entries(cluster, after)


def entries(cluster: SimulatedCluster, state: Snapshot) -> Iterator[dict[str, object]]:
    for index, entry in cluster.log:
        state, outcome = apply(state, index, entry)
        yield {
            "index": index,
            "entry": entry.SerializeToString().hex(),
            "took_effect": isinstance(outcome, Committed),
            "state_sha256": hashlib.sha256(objects_of(state)).hexdigest(),
        }
    assert state.index == cluster.snapshot.index
    yield {"snapshot": b"".join(dump(state)).hex()}


def objects_of(state: Snapshot) -> bytes:
    """The objects and remembered requests as they are written to disk: all that follows the head of a snapshot."""
    return after_head(b"".join(dump(state)))


def after_head(written: bytes) -> bytes:
    """A written snapshot without its first frame."""
    return written[8 + int.from_bytes(written[:4], "big") :]


async def run_manager(folder: Path, state: Snapshot) -> bytes:
    """Have a manager write its disk while it is given all objects of `state`; the state that it holds, as bytes."""
    async with started(folder, compact_entries=20) as store:
        for obj in in_order(state):
            edit = ChangeSetBuilder(f"create-{obj.id}")
            edit.create(obj)
            assert isinstance(await store.propose(edit.change_set), Committed)
        return b"".join(dump(store.snapshot))


def main() -> None:
    """Write both files."""
    target = Path(sys.argv[1])
    target.mkdir(parents=True, exist_ok=True)
    cluster = SimulatedCluster("n1", "n2", "n3", "n4")
    records = list(record(cluster))
    lines = "".join(json.dumps(one) + "\n" for one in records)
    (target / "history.jsonl.xz").write_bytes(lzma.compress(lines.encode(), preset=9))
    with tempfile.TemporaryDirectory() as name, tarfile.open(target / "manager.tar.xz", "w:xz") as archive:
        folder = Path(name)
        (folder / "state").write_bytes(asyncio.run(run_manager(folder, cluster.snapshot)))
        for part in ("keys", "raft", "state"):
            archive.add(folder / part, part)
    print(f"{len(records)} records; {', '.join(f'{f.name}: {f.stat().st_size} bytes' for f in target.iterdir())}")


if __name__ == "__main__":
    main()
