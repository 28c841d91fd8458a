"""A warning means that something needs doing. What is harmless is said once, and in plans."""

from pathlib import Path
from typing import Any

import pytest
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

from tests.unit.cli.compose_folder import ComposeFolder
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

ORDINARY: dict[str, Any] = {"container_name": "db", "attach": False, "volumes": ["./data:/data"]}


@pytest.fixture
def shop(tmp_path: Path, cluster: ServedCluster, swarm: Run) -> ComposeFolder:
    return ComposeFolder(tmp_path, cluster, swarm)


def test_only_the_first_deploy_and_plans_have_notes(shop: ComposeFolder) -> None:
    first = shop.up(db=ORDINARY)
    assert first.err.count("Note: ") == 3
    assert "Warning" not in first.err
    for again in (shop.up(db=ORDINARY), shop.up(db={**ORDINARY, "environment": {"A": "b"}})):
        assert again.code == 0
        assert "Note" not in again.err
        assert "Warning" not in again.err
    assert shop.up("--dry-run", db=ORDINARY).err.count("Note: ") == 3


def test_a_key_that_is_added_later_gets_its_note(shop: ComposeFolder) -> None:
    shop.up(db={"container_name": "db"})
    later = shop.up(db={"container_name": "db", "volumes": ["./data:/data"]})
    assert "services.db.volumes[0]" in later.err
    assert "container_name" not in later.err


def test_a_warning_returns_with_every_deploy(shop: ComposeFolder) -> None:
    for _ in range(2):
        assert "Warning: " in shop.up(db={"mac_address": "02:42:ac:11:00:02"}).err


def test_programs_still_find_notes_among_the_warnings(tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {db: {image: app, container_name: db}}")
    (warning,) = convert(load([str(file)], name="shop"), "shop").warnings
    assert "container_name" in warning
