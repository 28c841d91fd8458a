"""`ps` reads only the project's name, and finds the stack that `up` has deployed."""

from pathlib import Path

import pytest

from tests.unit.cli.conftest import Run

pytestmark = pytest.mark.usefixtures("cluster")

SERVICES = "services: {web: {image: app}}\n"
BY_VARIABLE = "name: shop-${STAGE:-dev}\n"
# The stack, the text before the services, other files, the shell's variables, and the options.
CASES = [
    ("myapp", "", {}, {}, ""),
    ("shop-dev", BY_VARIABLE, {}, {}, ""),
    ("shop-env", BY_VARIABLE, {".env": "STAGE=env"}, {}, ""),
    ("shop-shell", BY_VARIABLE, {".env": "STAGE=env"}, {"STAGE": "shell"}, ""),
    ("shop-named", BY_VARIABLE, {".env": "STAGE=env", "prod.env": "STAGE=named"}, {}, "--env-file prod.env"),
    ("override", BY_VARIABLE, {"compose.override.yaml": "name: override"}, {}, ""),
    ("second", BY_VARIABLE, {"b.yaml": "name: second"}, {}, "-f compose.yaml -f b.yaml"),
    ("chosen", "", {".env": "COMPOSE_FILE=compose.yaml:b.yaml", "b.yaml": "name: chosen"}, {}, ""),
    ("variable", BY_VARIABLE, {".env": "COMPOSE_PROJECT_NAME=variable"}, {}, ""),
    ("flag", BY_VARIABLE, {}, {"COMPOSE_PROJECT_NAME": "variable"}, "-p flag"),
    ("merged", "x-base: &base {name: merged}\n<<: *base\n", {}, {}, ""),
    ("myapp", "include: [b.yaml]\n", {"b.yaml": "name: included\nservices: {db: {image: app}}"}, {}, ""),
]


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    made = tmp_path / "My.App"
    made.mkdir()
    monkeypatch.chdir(made)
    monkeypatch.delenv("STAGE", raising=False)
    return made


@pytest.mark.parametrize(("stack", "head", "files", "variables", "options"), CASES)
def test_ps_lists_the_stack_of_up(folder, swarm, monkeypatch, stack, head, files, variables, options):
    for name, text in {"compose.yaml": head + SERVICES, **files}.items():
        (folder / name).write_text(text)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert swarm("up", "-d", *options.split()).code == 0
    assert swarm("ps", *options.split(), "--format", "{{.Name}}", "web").out == f"{stack}_web.1\n"


def test_a_mistake_in_the_file_stops_commands_that_change_something_but_not_ps(folder: Path, swarm: Run) -> None:
    (folder / "compose.yaml").write_text(SERVICES)
    assert swarm("up", "-d").code == 0
    (folder / "compose.yaml").write_text(f"nmae: other\n{SERVICES}")
    assert "myapp_web.1" in swarm("ps").out
    assert "nmae" in swarm("stop").err


@pytest.mark.parametrize(("text", "said"), [("name: ${STAGE:?set it}", "set it"), ("name: [", "not valid YAML")])
def test_ps_says_why_it_cannot_tell_the_name(folder: Path, swarm: Run, text: str, said: str) -> None:
    (folder / "compose.yaml").write_text(f"{SERVICES}{text}\n")
    done = swarm("ps")
    assert done.code == 1
    assert said in done.err
