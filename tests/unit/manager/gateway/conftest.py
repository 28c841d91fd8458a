"""A running gateway for each test."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.unit.manager.gateway.loopback import Gateway, running_gateway


@pytest.fixture
async def gateway(tmp_path: Path) -> AsyncIterator[Gateway]:
    async with running_gateway(tmp_path) as running:
        yield running
