"""A project in memory means what it means on disk, and reaches nothing of the machine that loads it."""

import os
import re
from pathlib import Path

import pytest
from swarm_api import compose
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.file_source import MemoryFile, MemoryFiles
from swarm_api.compose.load import load

PROJECT = {
    "compose.yaml": """
include: [db/compose.yaml]
services:
  web:
    extends: {file: ../base.yaml, service: base}
    env_file: [web.env, {path: absent.env, required: false}]
    label_file: web.env
    security_opt: [seccomp=profile.json]
    secrets: [key]
    volumes: [./site:/site:ro, ./data:/data, ../data:/outer, ../../data:/outermost]
secrets: {key: {file: ./key}}
""",
    ".env": "TAG=1",
    "../base.yaml": "services: {base: {image: 'web:${TAG}'}}",
    "db/compose.yaml": "services: {db: {image: 'db:${DB}', volumes: ['./init.sql:/init.sql']}}",
    "db/.env": "DB=2",
    "db/init.sql": "select 1",
    "web.env": "A=${TAG}",
    "profile.json": "{}",
    "key": "k",
    "site/index.html": "hello",
    "site/css/site.css": "p {}",
}


def from_memory(texts, **environ):
    owner = os.geteuid(), os.getegid()
    files = MemoryFiles({path: MemoryFile(text.encode(), owner=owner) for path, text in texts.items()}, environ)
    try:
        return convert(load(["compose.yaml"], name="app", files=files), "app").request
    except ComposeError as error:
        raise ComposeError(*map(files.as_written, error.problems)) from None


def web(keys):
    return f"services:\n  web: {{image: web, {keys}}}\n"


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A home and working folder with files that would be valid, if they were read."""
    for name, text in {"x.yaml": web(""), "x.env": "A=private", ".env": "B=private", "x.json": "{}"}.items():
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    for name, value in {"HOME": str(tmp_path), "C": "private", "COMPOSE_ENV_FILES": "x.env"}.items():
        monkeypatch.setenv(name, value)
    return tmp_path


def test_memory_and_disk_give_the_same_request(tmp_path):
    folder = tmp_path / "projects" / "app"
    for name, text in PROJECT.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
        (folder / name).chmod(0o644)
        os.utime(folder / name, (0, 0))  # a request's files have no time
    assert from_memory(PROJECT) == convert(load([str(folder / "compose.yaml")], environ={}), "app").request


@pytest.mark.parametrize("start", [".", "~", "{machine}", "../" * 30 + "{machine}"])
@pytest.mark.parametrize(
    "text",
    [
        "include: [AT/x.yaml]",
        "include: [{path: sent.yaml, env_file: AT/x.env}]",
        web("extends: {file: AT/x.yaml, service: web}"),
        web("env_file: AT/x.env"),
        web("label_file: AT/x.env"),
        web("security_opt: [seccomp=AT/x.json]"),
        web("secrets: [s]") + "secrets: {s: {file: AT/x.env}}",
        web("configs: [c]") + "configs: {c: {file: AT/x.env}}",
        web("volumes: [{type: bind, source: AT/x.env, target: /x, x-project-folder: /}]"),
    ],
)
def test_a_file_of_the_machine_is_not_read(machine, text, start):
    text = text.replace("AT", start.format(machine=machine))
    with pytest.raises(ComposeError, match=r"compose.yaml:\d.*not among the files that were sent"):
        from_memory({"compose.yaml": text, "sent.yaml": web("")})


def test_variables_of_the_machine_are_not_read(machine):
    text = web("environment: [A, B, C, 'D=${C}'], env_file: [{path: x.env, required: false}], volumes: ['.:/app']")
    request = from_memory({"compose.yaml": text}, PWD=str(machine))
    assert request.services[0].task.container.env == ["D="]
    assert b"private" not in request.SerializeToString()


def test_the_home_folder_is_the_senders(machine):
    texts = {"compose.yaml": web("volumes: ['~/media:/media']")}
    assert from_memory(texts, HOME="/home/me").services[0].task.container.mounts[0].source == "/home/me/media"
    with pytest.raises(ComposeError, match=r"compose.yaml:2: .* ~/media would be mounted from the node"):
        from_memory(texts)


@pytest.mark.parametrize("written", ["./data", "./data/db", "./data/db/log"])
def test_a_folder_that_is_only_read_must_be_sent_unless_another_service_fills_it(written):
    reader = web("volumes: ['./data/db:/db:ro']")
    with pytest.raises(ComposeError, match=r"\./data/db is not among the files"):
        from_memory({"compose.yaml": reader})
    request = from_memory({"compose.yaml": f"{reader}  db: {{image: db, volumes: ['{written}:/db']}}"})
    assert request.services[0].task.container.mounts[0].source.startswith("app_db-")


def test_a_folder_for_data_can_be_declared():
    request = from_memory({"compose.yaml": web("volumes: ['./db.d:/db']"), "db.d/": ""})
    assert request.services[0].task.container.mounts[0].source.startswith("app_db.d-")


@pytest.mark.parametrize("names", [("a", "./a"), ("a", "a/b"), ("a/b", "a"), ("a", "a/"), ("",)])
def test_paths_that_contradict_each_other_are_refused(names):
    with pytest.raises(ComposeError, match="send it once"):
        MemoryFiles(dict.fromkeys(names, MemoryFile(b"")))


def test_only_the_file_source_asks_the_operating_system():
    asks = re.compile(
        r"\bos\.(?!path\.(?:normpath|relpath|join|commonpath)|pathsep|fs(?:en|de)code)|read_bounded|\bopen\("
        r"|\.(?:exists|is_file|is_dir|is_symlink|l?stat|iterdir|read_bytes|read_text|cwd|home|absolute|resolve)\(\)"
    )
    asking = {path.name for path in Path(compose.__file__).parent.glob("*.py") if asks.search(path.read_text())}
    assert asking == {"file_source.py", "schema.py"}  # the schema is a file of the package
