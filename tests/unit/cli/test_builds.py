"""What is built, which digest a service gets, and what a build takes from this machine."""

import gzip
import io
import os
import re
import shutil
import tarfile
from pathlib import Path

import pytest
from swarm_api.builds_pb2 import AgentRequest
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.images.image_names import local_name
from swarm_api.project.build_context import BuildContext, Ignored
from swarm_api.project.ssh_agents import ssh_agents
from swarm_manager.core.state.objects import copy_of

from testbed.process import run
from tests.manual import DOCS
from tests.programs import needs
from tests.unit.cli.conftest import Run
from tests.unit.cli.test_documented_commands import commands
from tests.unit.engines_with_images import EnginesWithImages
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

OLD, NEW = "sha256:" + "1" * 64, "sha256:" + "2" * 64
RNN = DOCS.parent / "examples" / "rnn"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    Path("Dockerfile").write_text("FROM base.example.com/debian\nRUN curl other.example.com\n")


@pytest.fixture
def engines(cluster: ServedCluster) -> EnginesWithImages:
    cluster.nodes.engines.registry = {}
    return cluster.nodes.engines


def write(services: str) -> None:
    Path("compose.yaml").write_text(f"services: {{{services}}}")


def runs(cluster: ServedCluster, service: str = "shop_web") -> str:
    return local_name(cluster.service(service).spec.task.container).replace("sha256-", "sha256:")


def test_a_digest_stays_until_a_pull(cluster: ServedCluster, engines: EnginesWithImages, swarm: Run) -> None:
    write("web: {image: 'web:1'}")
    for in_registry, command, wanted in [
        (OLD, "up", OLD),
        (NEW, "up", OLD),
        (NEW, "pull", OLD),
        (NEW, "up", NEW),
        (OLD, "up --pull always", OLD),
        (NEW, "up", OLD),
        (NEW, "service update --force shop_web", OLD),
        (NEW, "service update --image web:1 shop_web", NEW),
        (NEW, "service rollback shop_web", OLD),
        (NEW, "up --pull never", "1"),
    ]:
        engines.registry = {"web:1": in_registry}
        assert (swarm(*command.split()).code, runs(cluster)) == (0, f"web:{wanted}"), command


def test_a_registry_that_fails_is_a_warning(cluster: ServedCluster, engines: EnginesWithImages, swarm: Run) -> None:
    engines.registry = {"web:1": OLD}
    swarm("service", "create", "-d", "web:1")
    engines.registry = {}
    assert "keeps its digest" in swarm("service", "update", "--image", "web:1", "web").err
    assert "is not pinned" in swarm("service", "update", "--image", "web:2", "web").err
    assert runs(cluster, "web") == "web:2"


def test_the_example_builds_what_no_node_has(engines: EnginesWithImages, swarm: Run) -> None:
    engines.names = ["rnn-front:1", "rnn-redis:1"]
    shutil.copy(RNN / "docker-compose.yml", ".")
    assert "No node has the image rnn-worker:1, and it cannot be built" in swarm("up", "-d").err
    shutil.copytree(RNN, ".", dirs_exist_ok=True)
    for _ in range(2):
        assert swarm("up", "-d").code == 0
        assert [one.image for one in engines.builds] == ["rnn-worker:1"]
    assert swarm("up", "--dry-run").code == 0


def test_services_share_a_build(cluster: ServedCluster, engines: EnginesWithImages, swarm: Run) -> None:
    write("job: {image: app}, web: {image: app, build: ., pull_policy: build}")
    swarm("up")
    Path("new").touch()
    swarm("up")
    assert len(engines.builds) == 2
    assert runs(cluster) == runs(cluster, "shop_job") != "app"


def test_a_shared_build_is_reported_once(engines: EnginesWithImages, swarm: Run) -> None:
    write("job: {image: app, build: .}, web: {image: app, build: .}")
    assert swarm("build", "--quiet").out.count("Built app ") == len(engines.builds) == 1


@pytest.mark.parametrize(
    ("dockerfile", "hosts"),
    [
        (
            "FROM a.example/x AS one\nRUN curl b.example\nFROM scratch\nCOPY --from=ONE / /\nCOPY --from=0 / /",
            "a.example",
        ),
        ("ARG PROXY=b.example\nFROM --platform=$BUILDPLATFORM \\\n debian", "docker.io"),
        ('ARG R=b.example\nARG I="${R}/x"\nFROM $I', "arg.example"),
        ("FROM ${NONE:-a.example}/x\nFROM ${R:+$R/}x", "a.example arg.example"),
        ("# syntax=a.example/f\nFROM scratch\nRUN --mount=from=b.example/x,target=/x true", "a.example b.example"),
    ],
)
def test_a_builder_gets_only_the_logins_of_the_images_that_it_reads(
    engines: EnginesWithImages, swarm: Run, dockerfile: str, hosts: str
) -> None:
    write("web: {build: {context: ., args: {R: arg.example, URL: 'https://url.example'}}}")
    Path("Dockerfile").write_text(dockerfile)
    swarm("build")
    assert [one.host for one in engines.builds[0].registries] == hosts.split()


def test_no_password_is_recorded(
    cluster: ServedCluster, engines: EnginesWithImages, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"hush")))
    assert swarm("registry", "login", "-u", "ann", "--password-stdin", "base.example.com").code == 0
    write("web: {image: base.example.com/web, build: .}")
    assert swarm("up").code == swarm("push").code == 0
    engines.build_error = "failed to fetch https://ann:hush@git.example/web.git"
    assert "hush" in swarm("build", "--no-cache").err
    for command in ("registry ls", "audit", "secret inspect registry.base.example.com"):
        done = swarm(*command.split(), "--format", "json")
        assert done.code == 0 and "base.example.com" in done.out, (command, done.err)
        assert "hush" not in done.out and "aHVzaA" not in done.out, command
    assert "hush" not in str([*cluster.snapshot.tasks.values(), *cluster.snapshot.stacks.values()])
    assert "hush" not in str(list(cluster.snapshot.events.after(0)))
    assert swarm("debug", "bundle", "-o", "bundle.tar.gz").code == 0
    assert not re.search(b"hush|aHVzaA", gzip.decompress(Path("bundle.tar.gz").read_bytes()))
    assert "hush" not in str(cluster.use_records) and "build image on" in str(cluster.use_records)


def test_the_documented_commands_run(engines: EnginesWithImages, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    write("web: {image: 'web:1', build: .}")
    for command in (*commands("use/images.md"), *commands("reference/images.md")):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"token" * 500)))
        assert (done := swarm(*command)).code == 0, (command, done.err)
    assert engines.builds


@pytest.mark.parametrize(
    ("rules", "ignored", "sent"),
    [
        ("*.md\n!README.md", "a.md", "README.md d/a.md"),
        ("**/*.py[co]", "a.pyc d/e/a.pyo", "a.py"),
        ("/build/\n# a\n ./b? ", "build/x b1", "d/build a b12"),
        ("*\n!src\nsrc/*/tmp", ".git/x src/a/tmp/x", "src/a src/tmp"),
        ("a/**/z\nc\\*\nd+", "a/z a/b/c/z c* d+", "a/bz cc dd"),
    ],
)
def test_dockerignore(rules: str, ignored: str, sent: str) -> None:
    assert [path for path in f"{ignored} {sent}".split() if path in Ignored(rules)] == ignored.split()


def test_a_context_follows_no_link_and_opens_no_pipe() -> None:
    write("web: {build: .}")
    Path(".dockerignore").write_text("*\n!link\n!pipe\n!deep/kept")
    Path("link").symlink_to("/etc")
    os.mkfifo("pipe")
    Path("deep").mkdir()
    Path("deep/secret").touch()
    Path("deep/kept").write_bytes(data := os.urandom(1_000_001))
    context = BuildContext(convert(load(["compose.yaml"]), "shop").builds[0])
    assert max(map(len, context)) < 513 * 1024
    with tarfile.open(fileobj=io.BytesIO(b"".join(context))) as archive:
        assert archive.getnames() == [context.dockerfile, "deep/kept", "link"]
        assert (archive.extractfile("deep/kept").read(), archive.getmember("link").linkname) == (data, "/etc")


@needs("ssh-agent")
def test_a_node_cannot_change_the_users_ssh_agent() -> None:
    list_keys, remove_all, failure = b"\x0b", b"\x13", b"\x05"
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key"])
    with ssh_agents({"git": "key"}) as ask:
        assert ask(AgentRequest(agent="git", message=remove_all)) == failure
        assert ask(AgentRequest(agent="default", message=list_keys)) == failure
        assert b"ssh-ed25519" in ask(AgentRequest(agent="git", message=list_keys))


def test_a_lost_build_is_not_replaced_by_the_registrys_image(
    cluster: ServedCluster, engines: EnginesWithImages, swarm: Run
) -> None:
    write("web: {image: app, build: .}")
    engines.registry = {"app": OLD}
    swarm("up", "--build")
    built = runs(cluster)
    engines.names.clear()
    for flags, builds in ((["--no-build"], 1), ([], 2)):
        swarm("up", *flags)
        assert (runs(cluster), len(engines.builds)) == (built, builds)


def test_an_image_that_was_removed_since_its_report_is_built(
    cluster: ServedCluster, engines: EnginesWithImages, swarm: Run
) -> None:
    write("web: {image: 'web:1', build: .}")
    node = copy_of(cluster.node("n1"))
    node.description.images.add(names=["web:1"])
    cluster.put(node)
    swarm("up")
    assert len(engines.builds) == 1
