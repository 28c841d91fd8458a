"""A wrong value does not hide the others of its file."""

from pathlib import Path

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

FILE = """
services:
  web:
    image: app:1
    env_file: absent.env
    healthcheck: {test: [curl]}
    ports: ["80:x"]
"""


OF_EVERY_KIND = """
x-shared: ${A:?}
colour: red
services:
  web:
    image: ${B:?}
    user: ${C
    networks: [back]
    secrets: [key]
  db:
    extends: absent
    depends_on: [gone]
  cache:
    image: app:1
    extends: {file: absent.yaml, service: x}
    ports: ["80:x"]
networks:
  back: {drivr: overlay}
secrets:
  key: {file: "${D:?}"}
"""


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        (FILE, [5, 6, 7]),
        (OF_EVERY_KIND, [2, 3, 6, 7, 11, 12, 15, 16, 18, 20]),
        ("include:\n- a.yaml\n- b.yaml\nservices: {web: {imge: x}}", [2, 3, 4]),
        (FILE + "    deploy:\n      mode: all\n      resources: {limits: {memory: much}}", [5, 6, 7, 9, 10]),
        (FILE + "    build: {shm_size: much}", [5, 6, 7, 8]),
        ("name: ${A:?}\nservices: {web: {image: x}}", [1]),
        ("name: ${A:?}" + FILE, [1, 5, 6, 7]),
        ("name: '...'" + FILE, [1, 5, 6, 7]),
        ("include: [a.yaml, {}]" + FILE, [1, 1, 5, 6, 7]),
        ("include: [broken.yaml]" + FILE + "    depends_on: [included]\n    networks: [included]", [1, 5, 6, 7]),
    ],
    ids=[
        "one service",
        "every kind",
        "includes",
        "a mode",
        "a build",
        "name",
        "name and more",
        "no name",
        "includes and more",
        "what an include may have",
    ],
)
def test_each_is_reported_once(tmp_path: Path, text: str, lines: list[int]) -> None:
    (tmp_path / "compose.yaml").write_text(text)
    (tmp_path / "broken.yaml").write_text("[")
    with pytest.raises(ComposeError) as caught:
        convert(load([str(tmp_path / "compose.yaml")], environ={}, is_for_convert=True), "shop")
    assert sorted(int(problem.split(":")[1]) for problem in caught.value.problems) == lines


@pytest.mark.parametrize(
    "keys",
    [
        "ports: [x, y]",
        "ports: [x, {target: y}]",
        "volumes: ['a::b', 'c:/d:']",
        "volumes: ['/a:b', '/c:d']",
        "tmpfs: [a, b]",
        "devices: [a, b]",
        "extra_hosts: [a, b]",
        "env_file: [a, b]",
        "label_file: [a, b]",
        "security_opt: [seccomp=a, seccomp=b]",
        "ulimits: {core: x, nproc: y}",
        "deploy: {placement: {x-affinities: [a, b]}}",
    ],
)
def test_each_item_of_a_list_is_reported(tmp_path: Path, keys: str) -> None:
    (tmp_path / "compose.yaml").write_text(f"services: {{web: {{image: x, {keys}}}}}")
    with pytest.raises(ComposeError) as caught:
        convert(load([str(tmp_path / "compose.yaml")], environ={}, is_for_convert=True), "shop")
    assert len(caught.value.problems) == 2
