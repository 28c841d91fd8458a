"""The everyday listings import only what they run: imports take most of their time."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.cli.conftest import Run

_RUN_AND_NAME_MODULES = """
import os, sys
from swarm_cli import main
os._exit = lambda _: print(*(name for name, one in sys.modules.items() if type(one) is type(os)), file=sys.stderr)
main.main()
"""
_MAX_OWN_MODULES = 116  # `up` has twice as many
_MODULES_OF_COMPOSE = 6
_UNUSED = (
    "asyncio", "hashlib", "re2", "rich", "swarm_api.compose.load",
    "swarm_api.project", "swarm_api.routing.", "swarm_cli.actions.wait", "swarm_cli.render.template",
)  # fmt: skip


@pytest.mark.long
@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("line", "reads_yaml"), [("ps", True), ("compose ps", True), ("ps -p shop", False), ("service ls", False)]
)
def test_a_listing_imports_nothing_for_deploys_waits_or_templates(
    swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, reads_yaml: bool
) -> None:
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {web: {image: app}}\n")
    monkeypatch.chdir(tmp_path)
    assert swarm("up", "-d").code == 0
    command = [sys.executable, "-c", _RUN_AND_NAME_MODULES, *line.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    imported = done.stderr.split()
    assert "shop_web" in done.stdout
    assert [name for name in imported if name.startswith(_UNUSED)] == []
    assert ("yaml" in imported) == reads_yaml
    limit = _MAX_OWN_MODULES + (_MODULES_OF_COMPOSE if line.startswith("compose") else 0)
    assert len([name for name in imported if name.startswith("swarm_")]) <= limit


@pytest.mark.long
@pytest.mark.usefixtures("cluster")
def test_up_leaves_the_reading_of_router_labels_to_the_managers(tmp_path):
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {web: {image: app}}\n")
    command = [sys.executable, "-c", _RUN_AND_NAME_MODULES, "up", "-d"]
    imported = subprocess.run(command, capture_output=True, text=True, check=True, cwd=tmp_path).stderr.split()
    assert "swarm_api.compose.convert" in imported
    assert "swarm_api.routing.labels.read" not in imported
    assert {"swarm_api.project.build_context", "swarm_api.client.log_merge", "zoneinfo"}.isdisjoint(imported)
