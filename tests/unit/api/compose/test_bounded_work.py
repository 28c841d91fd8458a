"""Small files that would take minutes, or end in a traceback."""

from pathlib import Path

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

WEB = "services: {web: {image: x}}\n"
CASES = {
    "a key is longer": WEB + f"x-a:\n  ? {'k' * 2000}\n  : 1",
    "more than 100000 variables": WEB + f"x-a: &a {'$a' * 20_000}\nx-b: [{'*a,' * 6}]",
    "read more than 500 times": WEB + f"include: [{'ten.yaml,' * 50}]",
    "too large together": WEB + f"include: [{'large.yaml,' * 7}]",
    "extend each other more than": "services:\n" + "".join(f" s{n}: {{extends: s{n + 1}}}\n" for n in range(1100)),
    "does not exist": WEB + f"include: [{'z' * 5000}]",
    "NUL": 'services: {web: {extends: {file: "a\\0", service: x}}}',
}


def images(folder: Path, text: str) -> dict[str, str]:
    (folder / "empty.yaml").write_text("services: {}")
    (folder / "ten.yaml").write_text(f"include: [{'empty.yaml,' * 10}]")
    (folder / "large.yaml").write_text(f"services: {{}}\n#{'x' * 900_000}")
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
    assert all("not valid YAML" in problem for problem in caught.value.problems)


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
