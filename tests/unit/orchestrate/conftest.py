import asyncio
from contextlib import closing

import pytest

from tests.unit.orchestrate.reached_stack import ReachedStack


@pytest.fixture
def stack(tmp_path):
    with closing(asyncio.new_event_loop()) as loop:
        yield ReachedStack(tmp_path, loop, new_leaders=False)
