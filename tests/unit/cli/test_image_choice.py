"""Which image the managers give a service, what is built in which order, and what a removal takes."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api import project
from swarm_api.client.client import Client, replicated
from swarm_api.compose.selection import selected
from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest
from swarm_api.images.image_names import digest_of, pinned_digest, pinned_name
from swarm_api.images_pb2 import RemoveImagesRequest
from swarm_api.images_pb2_grpc import ImagesStub
from swarm_api.project.dockerfile import Dockerfile
from swarm_api.types_pb2 import NODE_ROLE_MANAGER

from testbed.process import wait_until
from tests.unit.cli.conftest import Run
from tests.unit.cli.image_nodes import BASE, Nodes
from tests.unit.served_cluster import ServedCluster, on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]

ONE, TWO = (digest_of(text) for text in (b"1", b"2"))


@pytest.fixture(autouse=True)
def nodes(cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Nodes:
    (tmp_path / "shop" / "src").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("PATH", str(tmp_path))  # this machine has no Docker
    Path("src/Dockerfile").write_text("FROM debian\nCOPY . /")
    monkeypatch.setattr(cluster.nodes, "call", (fake := Nodes()).call)
    return fake


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect() as connected:
        yield connected


def write(services: str) -> None:
    Path("compose.yaml").write_text(f"services: {{{services}}}")


def pin(cluster: ServedCluster, service: str = "shop_web") -> str:
    container = cluster.service(service).spec.task.container
    return pinned_digest(container.image, container.image_pin)


def ok(swarm: Run, *commands: str) -> None:
    for command in commands:
        assert (done := swarm(*command.split())).code == 0, (command, done.err)


@pytest.mark.parametrize("policy", ["missing", "never"])
def test_a_pushed_image_is_deployed_once(cluster: ServedCluster, nodes: Nodes, swarm: Run, policy: str) -> None:
    write(f"web: {{image: app, pull_policy: {policy}}}")
    for pushed, command, wanted in [
        (ONE, "up", ONE),
        (TWO, "scale web=2", ONE),
        (TWO, "restart", ONE),
        (TWO, "up", TWO),
        (ONE, "up", ONE),
        (ONE, "stack rollback", TWO),
        (ONE, "up", TWO),
        (ONE, "service update --image app shop_web", ONE),
        (TWO, "service update --env-add A=b shop_web", ONE),
        (TWO, "service update --force shop_web", ONE),
        (TWO, "up", TWO),
    ]:
        nodes.images["n1"]["app:latest"] = pushed
        ok(swarm, command)
        assert pin(cluster) == wanted, command


def test_the_registry_replaces_a_managers_image_only_when_no_copy_is_left(
    cluster: ServedCluster, nodes: Nodes, swarm: Run
) -> None:
    write("web: {image: app}")
    nodes.registry["app"] = TWO
    for images, wanted in [({"app:latest": ONE}, ONE), ({pinned_name("app", ONE): ONE}, ONE), ({}, TWO)]:
        nodes.images["n1"] = images
        ok(swarm, "up")
        assert pin(cluster) == wanted


@pytest.mark.parametrize(("given", "wanted"), [("", TWO), (f"app@{ONE}", ONE)])
def test_only_a_pin_of_the_callers_own_outlasts_a_push(
    cluster: ServedCluster, nodes: Nodes, client: Client, given: str, wanted: str
) -> None:
    spec = replicated("shop_web", "app")
    for pushed, sent in [(ONE, given), (TWO, f"app@{ONE}")]:
        nodes.images["n1"]["app:latest"], spec.task.container.image_pin = pushed, sent
        client.stacks.deploy(DeployStackRequest(name="shop", services=[spec]))
    assert pin(cluster) == wanted


def test_the_start_of_an_id_needs_no_pin(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    nodes.images["n1"][ONE[:19]] = ONE
    ok(swarm, f"service create -d --name web {ONE[:19]}")
    assert pin(cluster, "web") == ""


def test_managers_must_agree_and_workers_do_not_count(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    cluster.add_node("n2", role=NODE_ROLE_MANAGER)
    cluster.add_node("n3")
    write("web: {image: app}")
    for ids, wanted, is_warned in [
        ((ONE, ONE, TWO), ONE, False),
        ((TWO, ONE, TWO), ONE, True),
        ((TWO, TWO, ONE), TWO, False),
    ]:
        for node, image_id in zip(("n1", "n2", "n3"), ids, strict=True):
            nodes.images[node]["app:latest"] = image_id
        assert ("different images" in swarm("up").err, pin(cluster)) == (is_warned, wanted)
    nodes.held, nodes.images["n1"]["app:latest"] = ("n2", "LookUpImage"), ONE
    ok(swarm, "up")
    assert pin(cluster) == ONE, "a silent manager holds nothing up"


def test_an_image_is_not_forced_on_another_platform(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    cluster.add_node("n2")
    (node := cluster.node("n2")).description.platform.architecture = "riscv64"
    cluster.put(node)
    ok(swarm, "service create -d debian")
    assert pin(cluster, "debian") == ""


def test_a_pin_can_be_given_up_for_a_platform_that_joins_later(cluster: ServedCluster, swarm: Run) -> None:
    write("web: {image: debian}")
    ok(swarm, "up")
    cluster.add_node("n2")
    (node := cluster.node("n2")).description.platform.architecture = "riscv64"
    cluster.put(node)
    assert ("to unpin it" in swarm("up").err, pin(cluster)) == (True, BASE)
    ok(swarm, "service update --image debian shop_web")
    assert ("platforms" in swarm("up").err, pin(cluster)) == (False, "")


def test_managers_of_two_platforms_need_not_agree(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    cluster.add_node("n2", role=NODE_ROLE_MANAGER)
    for name, architecture in (("n1", "amd64"), ("n2", "riscv64")):
        (node := cluster.node(name)).description.platform.architecture = architecture
        cluster.put(node)
    nodes.images["n2"]["debian:latest"] = TWO
    write("web: {image: debian}")
    assert ("different images" in swarm("up").err, pin(cluster)) == (False, "")


def test_a_base_that_moves_in_its_registry_is_built_on(nodes: Nodes, swarm: Run) -> None:
    write("web: {build: {dockerfile_inline: 'FROM python:3'}}")
    for published in (ONE, ONE, TWO):
        nodes.registry["python:3"] = published
        ok(swarm, "build")
    assert nodes.builds == [("shop-web", [ONE]), ("shop-web", [TWO])]


def test_a_plain_caller_is_pinned_or_warned_within_its_deadline(
    cluster: ServedCluster, nodes: Nodes, client: Client
) -> None:
    nodes.registry["app"], create = ONE, client.connection.stub(0).CreateService
    assert not create(CreateServiceRequest(spec=replicated("first", "app"))).warnings
    nodes.held = ("n1", "ResolveImage")
    (warning,) = create(CreateServiceRequest(spec=replicated("second", "app")), timeout=3).warnings
    assert "The registry of app did not answer in time" in warning
    assert (pin(cluster, "first"), pin(cluster, "second")) == (ONE, "")


def test_the_client_outwaits_a_slow_registry(cluster: ServedCluster, nodes: Nodes, client: Client) -> None:
    nodes.registry["app"], nodes.held = ONE, ("n1", "ResolveImage")
    client.connection.cluster_version()
    client.connection.on_answer = lambda: on_loop(nodes.released.set)
    client.services.create(replicated("web", "app"))
    assert pin(cluster, "web") == ONE


@pytest.mark.parametrize("rollback", ["stack rollback", "service rollback shop_web"])
@pytest.mark.parametrize("then", [("up",), ("down", "up")])
def test_a_rollback_restores_the_image(cluster: ServedCluster, swarm: Run, rollback: str, then: tuple[str]) -> None:
    write("web: {build: src}")
    ok(swarm, "up")
    good = pin(cluster)
    Path("src/bug").touch()
    ok(swarm, "up --build", rollback, *then)
    assert pin(cluster) == good
    ok(swarm, "build", "up")
    assert pin(cluster) != good


@pytest.mark.parametrize("then", [("up",), ("down", "up")])
def test_so_does_an_automatic_one(cluster: ServedCluster, swarm: Run, then: tuple[str]) -> None:
    write("web: {build: src}")
    ok(swarm, "up")
    good = pin(cluster)
    ok(swarm, "build --no-cache", "up")
    (service := cluster.service("shop_web")).spec.CopyFrom(service.previous_spec)  # as the planner does it
    cluster.put(service)
    ok(swarm, *then)
    assert pin(cluster) == good


def test_an_unchanged_context_keeps_its_image_on_any_builder(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    write("web: {build: src}")
    ok(swarm, "up")
    first, file = pin(cluster), Path("src/Dockerfile")
    cluster.add_node("n2")
    os.utime(file, (1, 1))
    ok(swarm, "up --build")
    assert (pin(cluster), len(nodes.builds)) == (first, 1)
    changes = [
        lambda: file.chmod(0o755),
        Path("src/empty").mkdir,
        lambda: write("web: {build: {context: src, args: [A=b]}}"),
        lambda: nodes.images["n2"].update({"debian:latest": TWO}),
        lambda: nodes.images.update(n2={"debian:latest": TWO}),
        lambda: file.write_text("FROM debian\nADD https://example.com/latest /"),
        lambda: None,
    ]
    for count, change in enumerate(changes, start=2):
        change()
        ok(swarm, "up --build")
        assert len(nodes.builds) == count


@pytest.mark.parametrize(
    "build",
    [
        "dockerfile_inline: FROM shop-base",
        r'dockerfile_inline: "ARG B\nFROM $$B", args: ["B=docker.io/library/shop-base:latest"]',
        r'dockerfile_inline: "FROM scratch\nCOPY --from=shop-base / /"',
        "dockerfile_inline: FROM other, additional_contexts: {other: 'service:base'}",
    ],
)
def test_a_build_gets_the_latest_build_of_its_base(
    cluster: ServedCluster, nodes: Nodes, swarm: Run, build: str
) -> None:
    write(f"web: {{build: {{{build}}}}}, base: {{build: src, depends_on: [web]}}")
    ok(swarm, "up")
    assert nodes.builds == [("shop-base", [BASE]), ("shop-web", [pin(cluster, "shop_base")])]
    cluster.add_node("n2")
    ok(swarm, "build --no-cache --node n2 base", "build --node n1 web", "up")
    assert nodes.builds[2:] == [("shop-base", [BASE]), ("shop-web", [pin(cluster, "shop_base")])]


def test_services_with_the_same_build_share_it(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    write("web: {image: app, build: src}, job: {image: app, build: src}")
    assert swarm("up").err.count("Building app") == 1
    assert pin(cluster, "shop_job") == pin(cluster)
    assert swarm("up", "--build").err.count("Keeping app") == 1
    assert len(nodes.builds) == 1

    write("web: {image: app, build: src}, job: {image: app, build: {context: src, args: [A=b]}}")
    ok(swarm, "up --build")
    assert len(nodes.builds) == 2
    assert pin(cluster, "shop_job") == pin(cluster), "a name stands for one image, as on one machine"


def test_a_new_service_with_the_same_build_changes_no_other(cluster: ServedCluster, swarm: Run) -> None:
    write("web: {image: app, build: src}")
    ok(swarm, "up")
    before = pin(cluster)
    write("web: {image: app, build: src, depends_on: [job]}, job: {image: app, build: src}")
    ok(swarm, "up --build")
    assert pin(cluster) == before


@pytest.mark.parametrize(
    "command",
    [
        "up",
        "up job",
        "compose up -d",
        "stack deploy -c compose.yaml shop",
        "stack deploy --resolve-image always -c compose.yaml shop",
        "restart",
        "service update --force shop_web",
        "service update --image app shop_web",
        "service update --image app shop_job",
        "down; up",
    ],
)
def test_the_build_of_another_project_is_not_taken(cluster: ServedCluster, swarm: Run, command: str) -> None:
    write("web: {image: app, build: src}, job: {image: app}")
    ok(swarm, "up")
    own = pin(cluster)
    ok(swarm, "build -p shop_staging", *command.split("; "))
    assert (pin(cluster), pin(cluster, "shop_job")) == (own, own)


@pytest.mark.parametrize("service", ["web", "job"])
def test_nor_is_it_run(cluster: ServedCluster, swarm: Run, client: Client, service: str) -> None:
    write("web: {image: app, build: src}, job: {image: app}")
    ok(swarm, "up", "build -p staging")
    loaded = selected(project.load(["compose.yaml"]), [service], with_dependencies=False)
    run = DeployStackRequest(as_compose=True, one_off={"service": f"shop_{service}"})
    job_id = project.deploy(client, loaded, settings=run).job_id
    assert pin(cluster, cluster.snapshot.services[job_id].spec.annotations.name) == pin(cluster)


def test_a_new_project_builds_for_itself(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    write("web: {image: app, build: src}")
    ok(swarm, "up -p staging")
    refused = swarm("up", "--no-build")
    assert refused.code == 1 and "was not built for shop_web" in refused.err and "up --build" in refused.err
    ok(swarm, "up", "up -p staging")
    assert len(nodes.builds) == 2
    assert pin(cluster) not in ("", pin(cluster, "staging_web"))


def test_an_update_takes_the_projects_latest_build(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    write("web: {image: app, build: src}")
    ok(swarm, "up", "build --no-cache")
    first, second = pin(cluster), nodes.images["n1"]["app:latest"]
    ok(swarm, "build -p staging", "service update --force shop_web")
    assert pin(cluster) == first
    ok(swarm, "service update --image app shop_web")
    assert pin(cluster) == second


def test_a_pushed_image_serves_for_a_build_until_there_is_one(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    write("web: {image: app, build: src}")
    for pushed in (ONE, TWO):
        nodes.images["n1"]["app:latest"] = pushed
        ok(swarm, "up")
        assert (pin(cluster), nodes.builds) == (pushed, [])
    ok(swarm, "up --build")
    built, nodes.images["n1"]["app:latest"] = pin(cluster), ONE
    assert ("only its project's builds" in swarm("up").err, pin(cluster)) == (True, built)
    write("web: {image: app}")
    ok(swarm, "up", "service update --image app shop_web")
    assert pin(cluster) == ONE


def test_builds_in_a_circle_are_refused(nodes: Nodes, swarm: Run) -> None:
    write("a: {build: {dockerfile_inline: FROM shop-b}}, b: {build: {dockerfile_inline: FROM shop-a}}")
    done = swarm("up")
    assert (done.code, nodes.builds) == (2, []) and "shop_a, shop_b are built from each other" in done.err


def test_only_references_to_images_are_replaced() -> None:
    text = (
        "FROM \\\n# why\n  {0} AS tools\nRUN tool --from=app 'a <<B'\nRUN python <<'END'\nfrom app\nEND\n"
        "FROM unused\nFROM tools\r\nRUN --mount=from={0},target=/x true\n# FROM app"
    )
    dockerfile = Dockerfile(text.format("app"), {})
    assert dockerfile.with_images({"app": "app:2", "tools": "wrong"}) == text.format("app:2")
    assert (dockerfile.images_of(""), dockerfile.all_images()) == ({"app"}, {"app", "unused"})


def test_the_library_prints_nothing(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    write("web: {build: src, depends_on: [db]}, db: {build: src}")
    events: list[project.Event] = []
    loaded = project.load(["compose.yaml"])
    assert "shop_web" in [change.name for change in project.deploy(client, loaded, progress=events.append).changes]
    assert list(map(str, events)) == ["Building shop-db on n1", "Building shop-web on n1"]
    assert list(project.build(client, loaded)) == ["shop_db", "shop_web"]
    assert capsys.readouterr() == ("", "")


def test_a_removal_survives_its_client(cluster: ServedCluster, nodes: Nodes, client: Client) -> None:
    cluster.add_node("n2")
    nodes.images["n2"], nodes.held = {pinned_name("debian", BASE): BASE}, ("n2", "ListImages")
    call = ImagesStub(client.connection.current_channel()).RemoveImages(RemoveImagesRequest(names=["debian"]))
    assert nodes.is_holding.wait(30)
    call.cancel()
    client.nodes.list()
    on_loop(nodes.released.set)
    wait_until(lambda: nodes.images == {"n1": {}, "n2": {}}, "the removal", 30)


def test_down_keeps_other_tags_of_the_repository(cluster: ServedCluster, nodes: Nodes, swarm: Run) -> None:
    write("web: {image: 'app:1', build: src}")
    ok(swarm, "build -p other")
    kept = dict(nodes.images["n1"])
    write("web: {image: 'app:2', build: src}")
    ok(swarm, "build", "build --no-cache", "up", "down --rmi all")
    assert nodes.images["n1"] == kept
    assert [config.spec.annotations.name for config in cluster.snapshot.configs.values()] == ["other_web.image"]
