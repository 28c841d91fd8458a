from contextlib import closing

import pytest

from tests.unit.project_folders.world import World


@pytest.fixture
def world(tmp_path_factory):
    with closing(World(tmp_path_factory.mktemp("world"))) as made:
        yield made
