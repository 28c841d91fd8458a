"""Tasks go only where their image runs, in a cluster with two kinds of processors."""

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from google.protobuf.message import Message
from swarm_api.client.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_api.images_pb2 import ImageOnNode, UploadImageRequest
from swarm_api.images_pb2_grpc import ImagesStub
from swarm_api.registries_pb2 import ResolveImageResponse
from swarm_api.spec.platforms import can_run, known_platforms
from swarm_api.syntax.placement import parse_platform
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.conftest import Run
from tests.unit.cli.image_nodes import Nodes
from tests.unit.cli.test_image_choice import ONE, TWO, ok, pin, write
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

AMD, ARM, RISC = map(parse_platform, ("linux/amd64", "linux/arm64", "linux/riscv64"))
FAST = "update_config: {parallelism: 0, monitor: 1ms}, rollback_config: {parallelism: 0, monitor: 1ms}"


class MixedNodes(Nodes):
    """Nodes whose images are for ARM, unless `platforms` says otherwise."""

    def __init__(self) -> None:
        super().__init__()
        self.platforms = {TWO: [AMD, ARM]}
        self.registry.update({"app": ONE, f"app@{ONE}": ONE, "app:2": TWO})

    def _answer(self, images: dict[str, str], method: str, request: bytes) -> Message | None:
        answer = super()._answer(images, method, request)
        if isinstance(answer, ImageOnNode):
            answer.platform.CopyFrom(self.platforms.get(answer.id, [ARM])[0])
        elif isinstance(answer, ResolveImageResponse):
            answer.platforms.extend(self.platforms.get(answer.digest, [ARM]))
        return answer


@pytest.fixture
def nodes(cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MixedNodes:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("PATH", str(tmp_path))  # this machine has no Docker
    monkeypatch.setattr(cluster.nodes, "call", (fake := MixedNodes()).call)
    cluster.add_node("n2")
    for name, platform in (("n1", AMD), ("n2", ARM)):
        (node := cluster.node(name)).description.platform.CopyFrom(platform)
        cluster.put(node)
    return fake


@pytest.fixture
def client(nodes: MixedNodes) -> Iterator[Client]:
    with Client.connect() as connected:
        yield connected


def places(cluster: ServedCluster, service: str = "shop_web") -> set[str]:
    tasks = cluster.snapshot.tasks_of_service(cluster.service(service).id).values()
    return {task.node_id for task in tasks if task.desired_state == TASK_STATE_RUNNING}


@pytest.mark.parametrize("source", ["registry", "pull", "build", "push"])
def test_tasks_go_where_their_image_runs(cluster: ServedCluster, nodes: MixedNodes, swarm: Run, source: str) -> None:
    build = ", pull_policy: build, build: {dockerfile_inline: FROM debian}" if source == "build" else ""
    write(f"web: {{image: app, scale: 2{build}}}, agent: {{image: app, deploy: {{mode: global}}}}")
    if source == "pull":
        ok(swarm, "pull")
    elif source == "push":
        nodes.registry.clear()
        nodes.images["n1"]["app:latest"] = ONE
        (node := cluster.node("n2")).description.images.add(id=bytes.fromhex(ONE[7:]), names=["app:latest"])
        cluster.put(node)
    ok(swarm, "up")
    assert places(cluster) == places(cluster, "shop_agent") == {"n2"}


@pytest.mark.usefixtures("nodes")
@pytest.mark.parametrize("mode", ["mode: global", "replicas: 2"])
def test_updates_and_rollbacks_follow_their_image(cluster: ServedCluster, swarm: Run, mode: str) -> None:
    for image, wanted in [("app:2", {"n1", "n2"}), ("app", {"n2"})]:
        write(f"web: {{image: '{image}', deploy: {{{mode}, {FAST}}}}}")
        ok(swarm, "up")
        assert places(cluster) == wanted
    ok(swarm, "service rollback shop_web")
    assert "n1" in places(cluster)
    ok(
        swarm,
        "service update --image app shop_web",
        "service update --image app:2 shop_web",
        "service rollback shop_web",
    )
    assert places(cluster) == {"n2"}


def test_a_run_gets_the_platforms_of_its_service(cluster: ServedCluster, swarm: Run, client: Client) -> None:
    write("web: {image: app}")
    ok(swarm, "up")
    spec = copy_of(cluster.service("shop_web").spec)
    spec.annotations.name, spec.task.one_off = "shop_run", True
    spec.replicated_job.total_completions = 1
    client.services.create(spec)
    assert [list(image.platforms) for image in cluster.service("shop_run").image_platforms] == [[ARM]]


@pytest.mark.usefixtures("nodes")
def test_an_image_for_none_of_its_nodes_needs_an_explicit_platform(cluster: ServedCluster, swarm: Run) -> None:
    ok(swarm, "service create --name web --mode global --constraint node.id==n1 app:2")
    refused = swarm("service", "update", "--image", "app", "web")
    assert "is for linux/arm64, but the nodes that could take it are linux/amd64" in refused.err
    assert (pin(cluster, "web"), places(cluster, "web")) == (TWO, {"n1"})
    ok(swarm, "service create --name emulated --platform linux/amd64 app")
    assert places(cluster, "emulated") == {"n1"}


def test_a_push_needs_a_node_that_can_run_it(nodes: MixedNodes, client: Client) -> None:
    nodes.images["n1"]["app:latest"] = ONE
    said = {answer.node: answer.foreign_platform for answer in client.images.spread("app") if answer.is_done}
    assert said == {"n1": "linux/arm64", "n2": ""}
    nodes.platforms[ONE] = [RISC]
    with pytest.raises(PreconditionError, match="is for linux/riscv64"):
        list(client.images.spread("app"))
    upload = UploadImageRequest(image=ImageOnNode(name="app"))
    upload.manifest.config = b'{"os": "windows", "architecture": "amd64"}'
    with pytest.raises(grpc.RpcError, match="is for windows/amd64"):
        list(ImagesStub(client.connection.current_channel()).UploadImage(iter([upload])))


@pytest.mark.parametrize(
    ("image", "runs"), [("linux/386", True), ("linux/x86_64", True), ("unknown/unknown", True), ("linux/arm", False)]
)
def test_what_an_amd64_machine_may_run(image: str, runs: bool) -> None:
    assert can_run(AMD, known_platforms([parse_platform(image)])) == runs
