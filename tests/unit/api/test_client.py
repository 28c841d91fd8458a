"""The public client, against a server of the same protocol."""

from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest
from swarm_api.client import errors
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.client import Client, replicated
from swarm_api.client.streams import read_backup
from swarm_api.control_pb2 import BackupMessage, BackupRequest, DeployStackRequest, UpdateClusterRequest
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ClusterSpec, ConfigSpec, NetworkSpec, NodeSpec, SecretSpec, ServiceSpec
from swarm_api.types_pb2 import NodeAvailability, TaskState, UpdateConfig
from swarm_manager.rpc.status import StatusError

from tests.ports import free_port
from tests.unit.api.conftest import Start
from tests.unit.served_cluster import MANAGER, ServedCluster

pytestmark = pytest.mark.long


@pytest.fixture
def cluster(local: tuple[ServedCluster, Endpoint]) -> ServedCluster:
    return local[0]


@pytest.fixture
def client(local: tuple[ServedCluster, Endpoint]) -> Iterator[Client]:
    with Client(Access((local[1],)), budget_s=3) as made:
        yield made


def test_a_service_from_create_to_remove(client: Client) -> None:
    made = client.services.create(replicated("web", "nginx:1", replicas=2, env={"A": "1"}))
    assert list(made.spec.task.container.env) == ["A=1"]
    assert [one.id for one in client.services.list()] == [made.id]
    assert client.services.scale("web", 3).spec.replicated.replicas == 3
    assert client.services.rollback("web").spec.replicated.replicas == 2
    assert len(client.tasks.list(service="web")) == 2
    assert client.services.remove("web") == made.id
    with pytest.raises(errors.NotFoundError):
        client.services.get("web")


def test_a_name_that_is_taken(client: Client) -> None:
    client.services.create(replicated("web", "nginx:1"))
    with pytest.raises(errors.AlreadyExistsError, match="already"):
        client.services.create(replicated("web", "nginx:1"))


def test_every_write_has_a_request_id_of_its_own(client: Client, cluster: ServedCluster) -> None:
    client.networks.create(named(NetworkSpec(), "net"))
    client.secrets.create(named(SecretSpec(data=b"x"), "secret"))
    client.configs.create(named(ConfigSpec(data=b"x"), "config"))
    for remove in (client.networks.remove("net"), client.secrets.remove("secret"), client.configs.remove("config")):
        assert remove
    _version, *writes = cluster.requests
    ids = [request.request_id for request in writes]
    assert all(ids)
    assert len(set(ids)) == len(ids) == 6


def named(spec: Any, name: str) -> Any:
    spec.annotations.name = name
    return spec


def test_an_edit_starts_again_when_somebody_else_was_faster(client: Client, cluster: ServedCluster) -> None:
    client.services.create(replicated("web", "nginx:1"))
    seen: list[str] = []

    def change(spec: ServiceSpec) -> None:
        seen.append(spec.task.container.image)
        if len(seen) == 1:  # in between, another person changes the image
            other = cluster.service("web")
            other.spec.task.container.image = "nginx:2"
            cluster.put(other)
        spec.annotations.labels["a"] = "b"

    edited = client.services.edit("web", change)
    assert seen == ["nginx:1", "nginx:2"]
    assert (edited.spec.task.container.image, edited.spec.annotations.labels["a"]) == ("nginx:2", "b")


def test_an_edit_of_the_cluster_starts_again_when_somebody_else_was_faster(
    client: Client, cluster: ServedCluster
) -> None:
    seen: list[int] = []

    def change(spec: ClusterSpec) -> None:
        seen.append(spec.task_history_limit)
        if len(seen) == 1:
            other = client.cluster()
            other.spec.task_history_limit = 7
            client.connection.call(
                lambda stub: stub.UpdateCluster, UpdateClusterRequest(version=other.meta.version, spec=other.spec)
            )
        spec.autolock = True

    before = client.cluster().spec.task_history_limit
    edited = client.edit_cluster(change)
    assert seen == [before, 7]
    assert (edited.spec.task_history_limit, edited.spec.autolock) == (7, True)


def test_an_edit_gives_up_when_it_never_wins(client: Client, cluster: ServedCluster) -> None:
    client.services.create(replicated("web", "nginx:1"))

    def change(spec: ServiceSpec) -> None:
        other = cluster.service("web")
        other.spec.replicated.replicas += 1
        cluster.put(other)

    with pytest.raises(errors.ConflictError):
        client.services.edit("web", change)


def test_only_replicated_services_scale(client: Client) -> None:
    spec = replicated("agent", "agent:1")
    getattr(spec, "global").SetInParent()
    client.services.create(spec)
    with pytest.raises(ValueError, match="not replicated"):
        client.services.scale("agent", 3)


def test_nodes_are_edited(client: Client, cluster: ServedCluster) -> None:
    cluster.add_node("n2")

    def drain(spec: NodeSpec) -> None:
        spec.availability = NodeAvailability.NODE_AVAILABILITY_DRAIN

    client.nodes.edit("n2", drain)
    assert client.nodes.get("n2").spec.availability == NodeAvailability.NODE_AVAILABILITY_DRAIN
    client.nodes.remove("n2", force=True)
    assert cluster.requests[-1].force
    assert [node.id for node in client.nodes.list()] == [MANAGER]


def test_stacks(client: Client) -> None:
    request = DeployStackRequest(name="demo", services=[replicated("demo_web", "nginx:1")])
    assert [change.name for change in client.stacks.deploy(request).changes] == ["demo_web"]
    assert [one.stack.annotations.name for one in client.stacks.list()] == ["demo"]
    assert [change.name for change in client.stacks.remove("demo")] == ["demo_web"]


def test_join_tokens_rotate(client: Client) -> None:
    before = client.join_tokens().tokens.worker
    assert client.rotate_join_token(worker=True).tokens.worker != before


# -- watching ---------------------------------------------------------------------------------------


def test_a_watch_tells_what_happens(client: Client, cluster: ServedCluster) -> None:
    cluster.when_watched.append(lambda: cluster.put(Service(id="s1", spec=replicated("web", "nginx:1"))))
    watch = client.watch(["service"])
    change = next(iter(watch))
    assert (change.kind, change.action, change.object.spec.annotations.name) == ("service", "create", "web")
    watch.close()


def test_a_watch_goes_on_at_another_manager_from_where_it_stood(
    start: Start, endpoints: Callable[..., tuple[Endpoint, ...]]
) -> None:
    first = start()
    second = start(first.cluster)
    with Client(Access(endpoints(first.address, second.address))) as client:
        watch = client.watch(["config"])
        messages = watch.messages()
        next(messages)
        client.configs.create(named(ConfigSpec(data=b"x"), "one"))
        seen = next(messages).version
        first.server.stop()
        assert not next(messages).events
        assert first.cluster.requests[-1].resume_from == watch.version >= seen
        client.configs.create(named(ConfigSpec(data=b"x"), "two"))
        assert [event.object.config.spec.annotations.name for event in next(messages).events] == ["two"]
        watch.close()


def test_a_watch_that_was_quiet_for_long_continues_on_another_manager(
    start: Start, endpoints: Callable[..., tuple[Endpoint, ...]]
) -> None:
    first = start()
    second = start(first.cluster)
    with Client(Access(endpoints(first.address, second.address))) as client:
        watch = client.watch(["config"], timeout_s=0)  # so any time is long
        messages = watch.messages()
        next(messages)
        first.server.stop()
        assert not next(messages).events
        watch.close()


def test_a_watch_that_is_closed_while_it_connects_ends(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    watch = client.watch()
    current = ManagerConnection.current

    def close_meanwhile(connection: ManagerConnection) -> int:
        watch.close()
        return current(connection)

    monkeypatch.setattr(ManagerConnection, "current", close_meanwhile)
    assert list(watch) == []


def test_a_watch_says_when_its_past_is_gone(client: Client, cluster: ServedCluster) -> None:
    cluster.fails_next = [StatusError(grpc.StatusCode.OUT_OF_RANGE, "Version 5 is too long ago.")]
    with pytest.raises(errors.OutdatedError, match="too long ago"):
        next(iter(client.watch(resume_from=5)))


def test_what_changes_after_a_list_is_seen_by_a_watch_from_its_version(client: Client, cluster: ServedCluster) -> None:
    client.services.create(replicated("old", "nginx:1"))
    known = client.services.list()
    client.services.create(replicated("new", "nginx:1"))
    watch = client.watch(["service"], resume_from=known.version)
    assert [service.spec.annotations.name for service in known] == ["old"]
    assert next(iter(watch)).object.spec.annotations.name == "new"
    watch.close()
    lists = (client.nodes, client.tasks, client.networks, client.secrets, client.configs, client.stacks)
    assert {one.list().version for one in lists} == {cluster.snapshot.index}


def test_a_watch_asks_the_other_managers_when_one_does_not_remember(
    start: Start, endpoints: Callable[..., tuple[Endpoint, ...]]
) -> None:
    first = start()
    second = start(first.cluster)
    with Client(Access(endpoints(first.address, second.address))) as client:
        made = client.configs.create(named(ConfigSpec(data=b"x"), "one")).meta.version.index
        first.cluster.fails_next = [StatusError(grpc.StatusCode.OUT_OF_RANGE, "Not remembered here.")]
        watch = client.watch(["config"], resume_from=made - 1)
        assert next(iter(watch)).version == made
        watch.close()
        first.cluster.fails_next = [StatusError(grpc.StatusCode.OUT_OF_RANGE, "Nor here.") for _ in range(3)]
        with pytest.raises(errors.OutdatedError, match="Nor here"):
            next(iter(client.watch(["config"], resume_from=made - 1)))


def test_next_and_a_loop_share_the_changes_of_a_watch(client):
    made = [client.configs.create(named(ConfigSpec(data=b"x"), name)).meta.version.index for name in "abc"]
    watch = client.watch(["config"], resume_from=made[0] - 1)
    assert [next(watch).version, next(iter(watch)).version, next(watch).version] == made
    watch.close()
    assert next(watch, "ended") == "ended"


def test_a_second_loop_begins_at_the_version_of_the_watch(client):
    made = [client.configs.create(named(ConfigSpec(data=b"x"), name)).meta.version.index for name in "abc"]
    watch = client.watch(["config"], resume_from=made[0] - 1)
    assert next(iter(watch)).version == made[0]
    watch.version = made[1]
    assert next(iter(watch)).version == made[2]


def test_a_watch_goes_on_after_an_error(client, cluster):
    made = client.configs.create(named(ConfigSpec(data=b"x"), "one")).meta.version.index
    cluster.fails_next = [StatusError(grpc.StatusCode.OUT_OF_RANGE, "Not remembered here.")]
    watch = client.watch(["config"], resume_from=made - 1)
    with pytest.raises(errors.OutdatedError):
        next(watch)
    assert next(watch).version == made
    watch.close()


def test_a_watch_gives_up_after_its_patience(endpoints: Callable[..., tuple[Endpoint, ...]]) -> None:
    with Client(Access(endpoints(f"127.0.0.1:{free_port()}"))) as client:
        watch = client.watch(timeout_s=0.3)
        with pytest.raises(errors.NoManagerError, match="No manager has answered"):
            next(iter(watch))


# -- waiting ----------------------------------------------------------------------------------------


def test_waiting_ends_when_all_run(client: Client, cluster: ServedCluster) -> None:
    cluster.freeze_node(MANAGER)
    made = client.services.create(replicated("web", "nginx:1", replicas=2))
    seen: list[int] = []

    def progress(standing: list[object]) -> None:
        seen.append(standing[0].running)  # type: ignore[attr-defined]
        if len(seen) == 1:
            cluster.freeze_node(MANAGER, frozen=False)

    standing = client.wait_converged(made, timeout_s=20, on_progress=progress)
    assert (seen[0], standing[0].running, standing[0].done) == (0, 2, True)


def test_a_service_is_not_reported_as_done_before_it_is_stable(client: Client) -> None:
    made = client.services.create(replicated("web", "nginx:1"))
    client.wait_converged(made, timeout_s=20)
    seen = []
    with pytest.raises(errors.NotConvergedError, match="not for long enough"):
        client.wait_converged(made, timeout_s=0, stable_s=3600, on_progress=seen.extend)
    assert [(one.running, one.done) for one in seen] == [(1, False)]


def test_waiting_outlives_managers_that_are_busy(local: tuple[ServedCluster, Endpoint]) -> None:
    cluster, endpoint = local
    cluster.freeze_node(MANAGER)
    with Client(Access((endpoint,))) as patient:
        made = patient.services.create(replicated("web", "nginx:1"))
    with Client(Access((endpoint,)), budget_s=0.3) as client:

        def progress(_: object) -> None:
            if not cluster.fails_next:
                cluster.freeze_node(MANAGER, frozen=False)
                cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "an election")] * 15

        assert client.wait_converged(made, timeout_s=60, on_progress=progress)[0].done


def test_waiting_ends_in_time_and_says_what_is_missing(client: Client, cluster: ServedCluster) -> None:
    spec = replicated("web", "nginx:1", replicas=2)
    spec.task.resources.reservations.memory_bytes = 64 * 2**30
    client.services.create(spec)
    with pytest.raises(errors.NotConvergedError, match=r"web: 0 of 2 running: .*1 node lacks memory"):
        client.wait_converged("web", timeout_s=0.2)


def test_waiting_ends_when_the_service_is_removed(client: Client, cluster: ServedCluster) -> None:
    spec = replicated("web", "nginx:1")
    spec.task.resources.reservations.memory_bytes = 64 * 2**30
    made = client.services.create(spec)
    with pytest.raises(errors.NotFoundError, match="removed"):
        client.wait_converged(made, timeout_s=20, on_progress=lambda _: client.services.remove("web"))


def test_waiting_ends_when_the_update_is_paused(client: Client, cluster: ServedCluster) -> None:
    made = client.services.create(replicated("web", "nginx:1"))
    cluster.end_image("nginx:2", TaskState.TASK_STATE_FAILED)
    client.services.edit("web", lambda spec: setattr(spec.task.container, "image", "nginx:2"))
    with pytest.raises(errors.UpdateStoppedError, match=r"paused: .*exit code 1"):
        client.wait_converged(made, timeout_s=20)


def test_waiting_ends_when_the_update_is_rolled_back(client: Client, cluster: ServedCluster) -> None:
    spec = replicated("web", "nginx:1")
    spec.update.failure_action = UpdateConfig.FAILURE_ACTION_ROLLBACK
    client.services.create(spec)
    cluster.freeze_node(MANAGER)
    cluster.end_image("nginx:2", TaskState.TASK_STATE_FAILED)
    cluster.hang_image("nginx:1")  # so that the rollback does not complete, and its message names the reason
    updated = client.services.edit("web", lambda spec: setattr(spec.task.container, "image", "nginx:2"))

    def progress(_: object) -> None:
        cluster.freeze_node(MANAGER, frozen=False)
        cluster.run(seconds=60)

    with pytest.raises(errors.UpdateStoppedError, match=r"rolled back: .*exit code 1"):
        client.wait_converged(updated, timeout_s=20, on_progress=progress)


def test_a_backup_that_ends_before_it_began_is_none() -> None:
    class Silent:
        """A manager's stub whose stream has no message."""

        def Backup(self, request: BackupRequest) -> Iterator[BackupMessage]:  # noqa: N802 - the API's
            return iter(())

    with pytest.raises(errors.NoManagerError, match="before it began"):
        read_backup(Silent())  # type: ignore[arg-type]  # all of a ControlStub that is used
