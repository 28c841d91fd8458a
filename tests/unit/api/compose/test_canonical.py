"""`stack config`: the long form of a compose file, which deploys to the same as the file itself."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import convert
from swarm_api.compose.load import Project, load

from tests.unit.api.compose.test_corpus import CORPUS, SETTINGS

CASES = CORPUS.parent / "cases"
TEXT = """
services:
  web:
    image: x
    command: sh -c 'echo $$HOME'
    environment: [A=1, "B=$$5", FROM_SHELL, UNSET]
    env_file: web.env
    ports: ["8080-8081:80-81/udp"]
    volumes: ["./conf:/conf:ro", "data:/data", /logs]
    labels: [plain, "rule=Host(`a`) && $$x"]
    secrets: [{source: key, mode: 0400}]
    links: [db]
    mem_limit: 64m
    cpu_shares: 010
  db: {image: y, build: ./db}
volumes: {data: , unused: }
secrets: {key: {file: key.txt}}
"""


def read(path: Path, environ: dict[str, str] | None = None) -> Project:
    return load([str(path)], name="shop", environ=environ or {})


def reread(project: Project, path: Path) -> Project:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(yaml.safe_dump(canonical(project), sort_keys=False))
    return read(path)


@pytest.fixture
def project(tmp_path: Path) -> Project:
    (tmp_path / "web.env").write_text("A=0\nC='$3'\n")
    (tmp_path / "key.txt").write_text("k")
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf" / "app.conf").write_text("debug = false")
    (tmp_path / "compose.yaml").write_text(TEXT)
    return read(tmp_path / "compose.yaml", {"FROM_SHELL": "yes"})


def test_everything_is_written_out(project: Project, tmp_path: Path) -> None:
    found = canonical(project)
    web: dict[str, Any] = found["services"]["web"]
    assert web["command"] == ["sh", "-c", "echo $$HOME"]
    assert web["environment"] == {"A": "1", "C": "$$3", "B": "$$5", "FROM_SHELL": "yes", "UNSET": None}
    assert web["ports"] == [
        {"mode": "ingress", "target": target, "published": published, "protocol": "udp"}
        for target, published in ((80, "8080"), (81, "8081"))
    ]
    assert web["volumes"] == [
        {
            "type": "bind",
            "target": "/conf",
            "source": f"{tmp_path}/conf",
            "bind": {},
            "read_only": True,
            "x-project-folder": str(tmp_path),
        },
        {"type": "volume", "target": "/data", "source": "data", "volume": {}},
        {"type": "volume", "target": "/logs", "volume": {}},
    ]
    assert web["labels"] == {"plain": "", "rule": "Host(`a`) && $$x"}
    assert web["secrets"] == [{"source": "key", "mode": "0400", "target": "/run/secrets/key"}]
    assert web["depends_on"] == {"db": {"condition": "service_started", "required": True, "restart": True}}
    assert (web["mem_limit"], web["cpu_shares"], web["networks"]) == ("67108864", 8, {"default": None})
    assert found["services"]["db"]["build"] == {"context": f"{tmp_path}/db", "dockerfile": "Dockerfile"}
    assert found["networks"] == {"default": {"name": "shop_default"}}
    assert found["volumes"] == {"data": {"name": "shop_data"}}
    assert found["secrets"] == {"key": {"file": f"{tmp_path}/key.txt", "name": "shop_key"}}


def test_it_deploys_to_the_same_from_any_folder(project: Project, tmp_path: Path) -> None:
    other = reread(project, tmp_path / "else" / "where" / "compose.yaml")
    wanted, found = (convert(one, "shop").request for one in (project, other))
    wanted.source = found.source = ""
    assert found == wanted
    assert canonical(other) == canonical(project)


@pytest.mark.long
@pytest.mark.skipif(not CORPUS.is_dir(), reason="the corpus is not next to this checkout")
def test_public_files_deploy_to_the_same_when_written_out(tmp_path: Path) -> None:
    compared = 0
    for path in (*CASES.glob("*.y*ml"), *sorted(CORPUS.rglob("*.y*ml"))[::5]):  # a fifth, for the time it takes
        try:
            project = load([str(path)], name="shop", environ=SETTINGS)
            wanted = convert(project, "shop").request
        except ComposeError:
            continue
        if any("" in service.task.container.labels for service in wanted.services):
            continue  # a label without a name, which only a list can have
        found = convert(reread(project, tmp_path / "else" / "where" / "compose.yaml"), "shop").request
        wanted.source = found.source = ""
        # As in compose, the services of inactive profiles are not written out.
        inactive = [f"shop_{short}" for short in project.defined if short not in project.services]
        found.keep_services.extend(inactive)
        found.skip_absent_dependencies = bool(inactive)
        assert found == wanted, path
        compared += 1
    assert compared > 30
