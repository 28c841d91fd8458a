"""A running Docker endpoint for each test."""

from collections.abc import AsyncIterator

import pytest

from tests.unit.manager.docker_api.served import Api, serving


@pytest.fixture
async def api() -> AsyncIterator[Api]:
    async with serving() as running:
        yield running
