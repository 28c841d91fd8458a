"""The advice about a folder with several copies asks for backups only as far as writes are known."""

import pytest
from swarm_api.types_pb2 import Mount
from swarm_manager.core.overview.project_files import _how_to_join


@pytest.mark.parametrize(
    ("mount", "is_written"),
    [
        (Mount(project_folder="uploads"), True),
        (Mount(source="uploads"), False),
        (Mount(project_folder="uploads", is_shared=True), False),
        (Mount(project_folder="uploads", has_ignored_database=True), False),
    ],
)
def test_saving_is_demanded_only_after_a_known_write(mount, is_written):
    remedy = _how_to_join(mount)
    assert ("save all copies" in remedy.action) == is_written
    assert ("if it may have written" in remedy.cli) != is_written
