"""Builds by clients with their default settings. The worker n4 is the builder."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from testbed import clients
from testbed.clients import ENGINE_SOCKET, Docker
from tests.e2e.docker_api.test_faults import powered_off

pytestmark = pytest.mark.soak

BUILD = ("buildx", "build")
RECIPE = "FROM busybox:local\nCOPY word /word\n"


@pytest.fixture
def context(tmp_path):
    folder = tmp_path / "context"
    folder.mkdir()
    (folder / "Dockerfile").write_text(RECIPE)
    (folder / "word").write_text(tmp_path.name)
    return folder


def engine_of(host):
    return Docker(host, socket=ENGINE_SOCKET)


def word_in(docker, image):
    return docker("run", "--rm", "--pull=never", "--network=none", image, "cat", "/word")


def sleepers(swarm):
    return int(swarm.hosts[3].run(["pgrep", "-cfx", "sleep 99"], check=False).stdout)


def test_all_engines_have_a_rebuilt_tag_when_the_build_ends(swarm, docker, context):
    docker(*BUILD, "-t", "rebuilt", context)
    (context / "word").write_text("new")
    image_id = docker(*BUILD, "-q", "-t", "rebuilt", context)
    assert docker("inspect", "--format={{.Id}}", "rebuilt") == image_id
    assert {host.engine.config_digest("rebuilt") for host in swarm.hosts} == {image_id}
    assert word_in(docker, "rebuilt") == "new"
    assert "build image on node n4 (rebuilt:latest)" in swarm.cli("audit").stdout


def test_an_untagged_image_is_built_from_the_base_of_another_node(swarm, docker, context):
    engine_of(swarm.hosts[0])("tag", "busybox:local", "lone:1")
    (context / "Dockerfile").write_text("ARG BASE\nFROM $BASE\nRUN --mount=type=secret,id=s cp /run/secrets/s /word\n")
    image_id = docker(*BUILD, "-q", "--build-arg=BASE=lone:1", f"--secret=id=s,src={context}/word", context)
    assert docker("run", "--rm", "-e", "constraint:node==n3", image_id, "cat", "/word") == context.parent.name


def test_a_service_gets_the_image_that_was_just_built(swarm, docker, context):
    for word in ("old", "new"):
        (context / "word").write_text(word)
        replace(docker, program=clients.newest_docker())("build", "-t", "served", context)
    docker("service", "create", "-q", "--name=served", "--mode=global-job", "served", "grep", "", "/word")
    logs = docker("service", "logs", "--raw", "served")
    docker("service", "rm", "served")
    assert logs.split() == ["new"] * 4


def test_the_client_shows_why_a_build_failed(docker, context):
    assert "stands for a digest" in docker.attempt(*BUILD, "-t", "web", "-t", f"web:sha256-{'a' * 64}", context).stderr
    (context / "Dockerfile").write_text("# a long file\n" * 2000 + "FROM busybox:local\nRUN exit 3\n")
    assert "exit code: 3" in docker.attempt(*BUILD, context).stderr


@pytest.mark.parametrize("has_buildx", [True, False])
@pytest.mark.parametrize("major", [2, 5])
def test_compose_builds_more_services_than_a_node_has_slots(docker, context, major, has_buildx):
    file = context / "compose.yaml"
    file.write_text("services: {first: {build: .}, second: {build: .}, third: {build: .}}")
    Docker(docker.host, clients.compose(major), ("-f", file), has_buildx=has_buildx)("build")
    assert word_in(docker, "context-third") == context.parent.name


@pytest.mark.parametrize(
    ("role", "advice"), [("admin", ""), ("operator", "DOCKER_BUILDKIT=0"), ("deployer", "swarm-cli up --build")]
)
def test_a_user_builds_over_tls_or_is_shown_another_way(swarm, docker, context, tmp_path, role, advice):
    host, user = docker.host, f"building-{role}"
    swarm.cli("cluster", "update", "--docker-port", "2376")
    swarm.cli("user", "create", user, "--role", role)
    swarm.cli("context", "create", user, "--user", user, host=host)
    swarm.cli("context", "export", user, tmp_path / "context.tar", "--docker", host=host)
    swarm.cli("context", "rm", user, host=host)
    docker("context", "import", user, tmp_path / "context.tar")
    remote = Docker(host, clients.newest_docker(), ("--context", user))
    swarm.wait(lambda: "Raftswarm" in remote.attempt("version").stdout, "the port", 60)
    built = remote.attempt("build", "-t", user, context)
    assert (bool(built.returncode), advice in built.stderr) == (bool(advice), True), built.stderr
    assert "moby/buildkit" not in built.stderr
    if advice:
        classic = host.run(["env", "DOCKER_BUILDKIT=0", *remote.argv("build", "-t", user, context)], check=False)
        assert ("swarm-cli up --build" in classic.stderr) == (role == "deployer"), classic.stderr
    assert bool(docker("images", "-q", user)) == (role != "deployer")


def test_builds_through_all_managers_take_turns(swarm, docker, context):
    def build(number):
        recipe = f"FROM busybox:local\nRUN echo $(date +%s; sleep 4; date +%s) >/word # {context} {number}\n"
        Docker(swarm.managers[number % 3])(*BUILD, "-t", f"turn:{number}", "-", stdin=recipe)
        return range(*map(int, word_in(docker, f"turn:{number}").split()))

    with ThreadPoolExecutor(4) as pool:
        spans = list(pool.map(build, range(4)))
    assert all(sum(span.start in other for other in spans) <= 2 for span in spans)


@pytest.mark.parametrize("victim", ["docker-buildx", "swarm-manager"])
def test_a_build_ends_with_its_client_or_manager(swarm, docker, context, victim):
    (context / "Slow").write_text("FROM busybox:local\nRUN sleep 99\n")
    with ThreadPoolExecutor(1) as pool:
        build = pool.submit(docker.attempt, *BUILD, "-t", "cut", "-f", context / "Slow", context)
        swarm.wait(lambda: sleepers(swarm) == 1, "the step", 60)
        docker.host.kill(victim)
        assert build.result().returncode
    swarm.wait(lambda: not sleepers(swarm), "the end of the step", 40)
    swarm.wait(lambda: not docker.attempt(*BUILD, context).returncode, "another build", 90)
    assert not docker("images", "-q", "cut")


def test_a_tag_is_rebuilt_while_its_builder_is_down(testbed, swarm, docker, context):
    docker(*BUILD, "-t", "missed", context)
    (context / "word").write_text("new")
    with powered_off(testbed, swarm, swarm.hosts[3]):
        swarm.wait(lambda: "Down" in docker("node", "ls"), "the loss of the builder", 90)
        docker(*BUILD, "-t", "missed", context)
    assert docker("run", "--rm", "-e", "constraint:node==n4", "missed", "cat", "/word") == "new"
    assert word_in(docker, docker(*BUILD, "-q", "-", stdin="FROM missed\nRUN true\n")) == "new"
