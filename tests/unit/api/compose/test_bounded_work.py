"""Small files that would take minutes, or end in a traceback."""

from pathlib import Path

import pytest
from swarm_api.compose import MAX_PROBLEMS, ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

pytestmark = pytest.mark.long

WEB = "services: {web: {image: x}}\n"
CASES = {
    "a key is longer": WEB + f"x-a:\n  ? {'k' * 2000}\n  : 1",
    "more than 100000 variables": WEB + f"x-a: &a {'$a' * 20_000}\nx-b: [{'*a,' * 6}]",
    "read more than 500 times": WEB + f"include: [{'ten.yaml,' * 50}]",
    "too large together": WEB + f"include: [{'large.yaml,' * 7}]",
    "extend each other more than": "services:\n" + "".join(f" s{n}: {{extends: s{n + 1}}}\n" for n in range(1100)),
    "does not exist": WEB + f"include: [{'z' * 5000}]",
    "m500.yaml: included and extended": WEB + f"include: [{','.join(f'm{n}.yaml' for n in range(15_000))}]",
    "more than 100 errors": "services: {web: {" + "".join(f"imagex{n}: 1, " for n in range(9000)) + "}}",
    "exceed the 512 KiB": "services:\n" + "".join(f" s{n}: {{image: x, env_file: large.env}}\n" for n in range(2000)),
    "more than 4096 ports": "services: {web: {image: x, ports: ["
    + "".join(f"{n}-{n + 999}," for n in range(1, 9000))
    + "]}}",
    "more than 1000 volumes": "services: {web: {image: x, volumes: [" + "".join(f"/{n}," for n in range(9000)) + "]}}",
    "more than 20 services": "services:\n s0: {image: x}\n"
    + "".join(f" s{n + 1}: {{image: x, volumes_from: [s{n}]}}\n" for n in range(500)),
    "not a regular file": "services: {web: {extends: {file: /dev/stdin, service: x}}}",
    "NUL": 'services: {web: {extends: {file: "a\\0", service: x}}}',
}


def images(folder: Path, text: str) -> dict[str, str]:
    (folder / "empty.yaml").write_text("services: {}")
    (folder / "ten.yaml").write_text(f"include: [{'empty.yaml,' * 10}]")
    (folder / "large.yaml").write_text(f"services: {{}}\n#{'x' * 900_000}")
    (folder / "large.env").write_text("".join(f"NAME_{n}={'x' * 100}\n" for n in range(1000)))
    (folder / "compose.yaml").write_text(text)
    project = load([str(folder / "compose.yaml")], environ={}, is_for_convert=True)
    convert(project, "shop")
    return {name: service["image"] for name, service in project.services.items()}


@pytest.mark.parametrize("sentence", CASES)
def test_it_is_refused(tmp_path: Path, sentence: str) -> None:
    with pytest.raises(ComposeError, match=sentence):
        images(tmp_path, CASES[sentence])


def test_a_broken_base_is_read_once(tmp_path: Path) -> None:
    (tmp_path / "base.yaml").write_text("[")
    services = (f" s{n}: {{extends: {{file: base.yaml, service: x}}}}\n" for n in range(600))
    with pytest.raises(ComposeError) as caught:
        images(tmp_path, "services:\n" + "".join(services))
    assert ["not valid YAML" in problem for problem in caught.value.problems] == [True] * MAX_PROBLEMS + [False]


def test_similar_names_are_suggested_only_while_that_is_quick(tmp_path: Path) -> None:
    services = (f" service{n}: {{image: x, depends_on: [servicex{n}]}}\n" for n in range(500))
    with pytest.raises(ComposeError) as caught:
        images(tmp_path, "services:\n" + "".join(services))
    assert ["did you mean" in caught.value.problems[number] for number in (0, 50)] == [True, False]


@pytest.mark.parametrize(
    "text",
    [
        "services: !override {a: {image: x}, web: {extends: a}}",
        "services: {a: {image: x}, web: {extends: !override a}}",
        "services: {a: {image: x}, web: !override {extends: a}}",
        "services: {a: !override {image: x}, web: {extends: a}}",
        "services: {web: {image: x, extends: !reset null}}",
        "services: !reset {}\nnetworks: {}\n---\n" + WEB,
        WEB + "include: !override [empty.yaml]",
        WEB + "include: [{path: !override empty.yaml}]",
        WEB + "include: !reset []",
        "services: {web: {image: x, build: {additional_contexts: {a: ~no-such-user/x}}}}",
    ],
)
def test_it_is_understood(tmp_path: Path, text: str) -> None:
    assert images(tmp_path, text)["web"] == "x"


@pytest.mark.parametrize("key", ["scale", "mem_limit", "restart", "stop_signal"])
def test_an_error_does_not_repeat_a_long_value(tmp_path: Path, key: str) -> None:
    with pytest.raises(ComposeError, match=f"compose.yaml:1: services.web.{key}") as caught:
        images(tmp_path, f"services: {{web: {{image: x, {key}: {'z ' * 50_000}}}}}")
    assert len(str(caught.value)) < 2000


@pytest.mark.parametrize(
    "keys",
    [
        'environment: {A: "a\\0"}',
        'command: ["a\\0"]',
        'entrypoint: ["a\\0"]',
        'user: "a\\0"',
        'labels: {a: "\\0"}',
        'volumes: ["/a\\0"]',
    ],
)
def test_no_process_can_have_a_nul(tmp_path: Path, keys: str) -> None:
    with pytest.raises(ComposeError, match=f"services.web.{keys.partition(':')[0]} has a NUL"):
        images(tmp_path, f"services: {{web: {{image: x, {keys}}}}}")
