"""A wrong value does not hide those of the service's other keys."""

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


def test_each_is_reported_once(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text(FILE)
    with pytest.raises(ComposeError) as caught:
        convert(load([tmp_path / "compose.yaml"]), "shop")
    for key, problem in zip(("env_file", "healthcheck", "ports"), caught.value.problems, strict=True):
        assert f"services.web.{key}" in problem
