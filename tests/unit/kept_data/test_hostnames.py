"""A slot with local data keeps its host name. The judge is what its nodes are sent."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import VOLUME
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Task
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount
from swarm_manager.core.backups.restores import placed
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.status import merge_reports

from tests.unit.core.simulated import SimulatedCluster, report, service_spec

VOLUME_MOUNT = Mount(type=Mount.TYPE_VOLUME, source="shop_data", target="/data")
FOLDER_MOUNT = Mount(type=Mount.TYPE_BIND, source="/srv/mq", target="/data")
CONTAINER_ID = "0123456789ab" + "c" * 52


def queue(*mounts: Mount, name: str = "shop_mq", replicas: int = 1) -> ServiceSpec:
    spec = service_spec(name, replicas=replicas)
    spec.annotations.labels[STACK_LABEL] = "shop"
    spec.task.container.mounts.extend(mounts)
    return spec


def started(spec: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster("n1", "n2", "n3")
    cluster.create(spec)
    cluster.run(60)
    return cluster


def hostnames(cluster: SimulatedCluster, service: str = "shop_mq") -> list[str]:
    """Let the cluster settle, and return the host name of each running task, by slot."""
    cluster.run(60)
    sent = {task.id: task for worker in cluster.workers.values() for task in worker.tasks()}
    running = sorted(cluster.running(service), key=lambda task: (task.slot, task.node_id))
    return [sent[task.id].spec.container.hostname for task in running]


def deploy_again(cluster: SimulatedCluster, spec: ServiceSpec) -> None:
    cluster.remove("shop_mq")
    cluster.run(60)
    cluster.create(spec)


def report_container(cluster: SimulatedCluster, task: Task, anonymous_volume: str = "") -> None:
    news = report(task.id, TASK_STATE_RUNNING)
    news.status.container.container_id = CONTAINER_ID
    if anonymous_volume:
        news.status.container.anonymous_volumes.add(name=anonymous_volume, target="/data", has_data=True)
    cluster.commit(merge_reports(cluster.snapshot, task.node_id, [news], cluster.now))
    cluster.run(1)


@pytest.mark.parametrize("mount", [VOLUME_MOUNT, FOLDER_MOUNT])
@pytest.mark.parametrize("is_global", [False, True])
def test_each_slot_has_its_own_name_from_the_first_start(mount: Mount, is_global: bool) -> None:
    spec = queue(mount, replicas=3)
    if is_global:
        getattr(spec, "global").SetInParent()
    cluster = started(spec)
    first = hostnames(cluster)
    assert len(set(first) - {""}) == 3
    cluster.end_task(cluster.running("shop_mq")[0])
    assert hostnames(cluster) == first
    cluster.update("shop_mq", image="app:2")
    assert hostnames(cluster) == first
    deploy_again(cluster, spec)
    assert hostnames(cluster) == first


def test_a_renamed_service_takes_the_names_and_a_new_one_of_its_old_name_does_not() -> None:
    cluster = started(queue(VOLUME_MOUNT, replicas=2))
    first = hostnames(cluster)
    deploy_again(cluster, queue(VOLUME_MOUNT, name="shop_broker", replicas=2))
    assert hostnames(cluster, "shop_broker") == first
    cluster.create(queue(FOLDER_MOUNT))
    assert hostnames(cluster)[0] not in first


def test_services_that_share_a_volume_have_different_names() -> None:
    cluster = started(queue(VOLUME_MOUNT))
    cluster.create(queue(VOLUME_MOUNT, name="shop_web"))
    assert hostnames(cluster, "shop_web") != hostnames(cluster)


def test_a_task_of_an_earlier_release_hands_on_the_name_that_docker_gave_it() -> None:
    cluster = started(queue(VOLUME_MOUNT))
    task = copy_of(cluster.running("shop_mq")[0])
    task.hostname = ""
    volume = copy_of(cluster.snapshot.named(VOLUME, "shop_data"))
    volume.data[0].hostnames.clear()
    cluster.put(task, volume)
    report_container(cluster, task)
    deploy_again(cluster, queue(VOLUME_MOUNT))
    assert hostnames(cluster) == [CONTAINER_ID[:12]]


def test_the_volume_of_an_image_keeps_the_name_under_which_it_was_written() -> None:
    cluster = started(queue())
    report_container(cluster, cluster.running("shop_mq")[0], anonymous_volume="a" * 64)
    deploy_again(cluster, queue())
    assert hostnames(cluster) == [CONTAINER_ID[:12]]


def test_restored_files_bring_their_name_although_another_volume_has_the_later_one() -> None:
    spec = queue(Mount(type=Mount.TYPE_VOLUME, source="shop_cache", target="/cache"), VOLUME_MOUNT)
    cluster = started(spec)
    node_id = cluster.running("shop_mq")[0].node_id
    cluster.update("shop_mq", replicas=0)
    cluster.run(60)
    series = BackupSeries(
        spec={"annotations": {"name": "shop_data"}},
        records=[{"snapshot_id": "s", "hostnames": {"shop_former/1": CONTAINER_ID[:12]}}],
        restore={"snapshot_id": "s", "volume": "shop_data", "node_id": node_id, "source_node_id": node_id},
    )
    cluster.put(placed(cluster.snapshot, series, "unused", cluster.now))
    cluster.update("shop_mq", replicas=1)
    assert hostnames(cluster) == [CONTAINER_ID[:12]]


@pytest.mark.parametrize(
    "task",
    [
        {"container": {"hostname": "rabbit"}},
        {"container": {"uts_mode": "host"}},
        {"networks": [{"target": "host"}]},
        {"container": {"env": ["DOCKER_HOST=tcp://proxy:2375"]}},
        {"container": {"mounts": [{"type": Mount.TYPE_BIND, "source": "/var/run/docker.sock", "target": "/s"}]}},
    ],
)
def test_a_name_that_means_something_else_stays_as_it_is(task: dict) -> None:
    spec = queue(VOLUME_MOUNT)
    spec.MergeFrom(ServiceSpec(task=task))
    assert hostnames(started(spec)) == [spec.task.container.hostname]


def test_docker_names_a_task_without_data() -> None:
    read_only = Mount(type=Mount.TYPE_VOLUME, source="shop_data", target="/data", read_only=True)
    assert hostnames(started(queue(read_only))) == [""]
