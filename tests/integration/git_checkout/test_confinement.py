"""No key of a compose file reads a file outside the clone, by a path or by a link, although its user could."""

import shutil
import tempfile
from pathlib import Path

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.project import load
from swarm_manager.git_checkout import CheckoutError
from swarm_manager.git_checkout.clone_files import CloneFiles, check_builds

from tests.integration.git_checkout.attempts import Attempt, over_https

pytestmark = pytest.mark.integration

CANARIES = {
    "canary.env": "CANARY=sings\n",
    "compose.yaml": "services: {bird: {image: sings}}\n",
    "Dockerfile": "FROM sings\n",
    "seccomp.json": '{"defaultAction": "sings"}',
}
#: OUT is the folder with the canaries.
READS = {
    "env_file": "services: {web: {image: web, env_file: OUT/canary.env}}",
    "optional env_file": "services: {web: {image: web, env_file: [{path: OUT/canary.env, required: false}]}}",
    "label_file": "services: {web: {image: web, label_file: OUT/canary.env}}",
    "include": "include: [OUT/compose.yaml]",
    "env_file of include": "include: [{path: inner.yaml, env_file: OUT/canary.env}]",
    "extends": "services: {web: {extends: {file: OUT/compose.yaml, service: bird}}}",
    "secret": "{services: {web: {image: web, secrets: [a]}}, secrets: {a: {file: OUT/canary.env}}}",
    "config": "{services: {web: {image: web, configs: [a]}}, configs: {a: {file: OUT/canary.env}}}",
    "seccomp": "services: {web: {image: web, security_opt: ['seccomp=OUT/seccomp.json']}}",
    "context": "services: {web: {build: OUT}}",
    "dockerfile": "services: {web: {build: {dockerfile: OUT/Dockerfile}}}",
    "build secret": "{services: {web: {build: {secrets: [a]}}}, secrets: {a: {file: OUT/canary.env}}}",
    "build ssh": "services: {web: {build: {ssh: [key=OUT/canary.env]}}}",
    "additional context": "services: {web: {build: {additional_contexts: {more: OUT}}}}",
    "context of an inactive service": (
        "services: {web: {build: {additional_contexts: {base: 'service:base'}}}, base: {build: OUT, profiles: [off]}}"
    ),
}
BINDS = {
    "file": "services: {web: {image: web, volumes: ['OUT/canary.env:/a:ro']}}",
    "folder": "services: {web: {image: web, volumes: ['OUT:/a:ro']}}",
    "writable folder": "services: {web: {image: web, volumes: ['OUT:/a']}}",
    "missing folder": "services: {web: {image: web, volumes: ['OUT/missing:/a']}}",
}


@pytest.fixture
def outside(tmp_path):
    return with_canaries(tmp_path / "outside")


@pytest.fixture
def clone(tmp_path, outside):
    folder = tmp_path.resolve() / "sandbox/repository"
    folder.mkdir(parents=True)
    (folder / "link").symlink_to(outside)
    (folder / "Dockerfile").write_text("FROM scratch\n")
    (folder / "inner.yaml").write_text("services: {web: {image: 'web${CANARY}'}}")
    with_canaries(folder / "inside")
    return folder


def with_canaries(folder):
    folder.mkdir(exist_ok=True)
    for name, text in CANARIES.items():
        (folder / name).write_text(text)
    return folder


def request_of(clone, text):
    (clone / "compose.yaml").write_text(text)
    files = CloneFiles(clone, clone, {})
    project = load([], name="shop", is_for_convert=True, files=files)
    check_builds(project, "shop", files)
    return convert(project, "shop").request


def assert_refused(clone, text):
    with pytest.raises((ComposeError, CheckoutError)) as raised:
        request_of(clone, text)
    assert "sings" not in str(raised.value)


@pytest.mark.parametrize("way", ["absolute", "../../outside", "./link"])
@pytest.mark.parametrize("key", READS)
def test_a_file_outside_is_refused(clone, outside, key, way):
    assert_refused(clone, READS[key].replace("OUT", str(outside) if way == "absolute" else way))


@pytest.mark.parametrize("way", ["../../outside", "./link", "~"])
@pytest.mark.parametrize("key", BINDS)
def test_a_relative_bind_outside_is_refused(clone, key, way):
    assert_refused(clone, BINDS[key].replace("OUT", way))


@pytest.mark.parametrize("key", sorted((READS | BINDS).keys() - {"build ssh", "additional context"}))
def test_the_same_key_works_inside(clone, key):
    assert request_of(clone, (READS | BINDS)[key].replace("OUT", "./inside")).services


@pytest.mark.parametrize("name", [".dockerignore", "Dockerfile.dockerignore", "Dockerfile", "inside/a.conf"])
def test_a_link_in_place_of_a_file_that_no_key_names_is_refused(clone, outside, name):
    (clone / name).unlink(missing_ok=True)
    (clone / name).symlink_to(outside / "canary.env")
    assert_refused(clone, "services: {web: {build: ., volumes: ['./inside:/a:ro']}}")


def test_a_linked_env_is_not_read(clone, outside):
    (clone / ".env").symlink_to(outside / "canary.env")
    assert "sings" not in str(request_of(clone, "include: [inner.yaml]"))


def test_an_absolute_bind_is_a_path_of_the_nodes(clone, outside):
    request = request_of(clone, BINDS["folder"].replace("OUT", str(outside)))
    assert request.services[0].task.container.mounts[0].source == str(outside)
    assert not request.configs


def test_the_working_folder_is_the_clone(clone):
    request = request_of(clone, BINDS["file"].replace("OUT", "${PWD}/inside"))
    assert [config.data for config in request.configs] == [b"CANARY=sings\n"]


@pytest.fixture
def readable_by_all():
    folder = with_canaries(Path(tempfile.mkdtemp()))
    folder.chmod(0o755)
    yield folder
    shutil.rmtree(folder)


@pytest.mark.parametrize(
    ("text", "path", "reason"),
    [
        (READS["secret"], "", r"\./link/canary.env cannot be read \(it leads out of the repository"),
        (READS["context"], "", r"reads \./link, which leads out of the repository"),
        ("", "link", "has no file or folder 'link'"),
    ],
)
async def test_a_real_attempt_is_confined(server, readable_by_all, text, path, reason):
    server.commit({"compose.yaml": text.replace("OUT", "./link"), "link": readable_by_all})
    attempt = Attempt()
    with pytest.raises(CheckoutError, match=reason) as raised:
        await attempt.run(over_https(server), path)
    assert not raised.value.is_outage
    assert attempt.requests == []


@pytest.mark.parametrize("value", ["plain", "", "a b #c", "pa$$w${ord}", "'single'", 'line\r\n"two" \\n\\', "ü\\x"])
def test_the_variables_stand_in_for_an_env_file_that_is_not_committed(tmp_path, value):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web, env_file: .env}}")
    project = load([], name="shop", files=CloneFiles(tmp_path, tmp_path, {"PASSWORD": value}))
    (service,) = convert(project, "shop").request.services
    assert list(service.task.container.env) == [f"PASSWORD={value}"]


def test_the_variables_override_a_committed_env_file(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web, env_file: .env}}")
    (tmp_path / ".env").write_text("MODE=prod\nPASSWORD=changeme")
    project = load([], name="shop", files=CloneFiles(tmp_path, tmp_path, {"PASSWORD": "secret"}))
    (service,) = convert(project, "shop").request.services
    assert sorted(service.task.container.env) == ["MODE=prod", "PASSWORD=secret"]


def test_the_variables_do_not_open_an_env_file_that_leads_out(tmp_path):
    clone = tmp_path / "clone"
    clone.mkdir()
    (tmp_path / "canary.env").write_text("CANARY=sings")
    (clone / ".env").symlink_to("../canary.env")
    with pytest.raises(OSError, match="leads out"):
        CloneFiles(clone, clone, {"PASSWORD": "secret"}).read(".env", 1000)
