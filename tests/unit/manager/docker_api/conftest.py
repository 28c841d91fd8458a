"""A running Docker endpoint for each test."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from swarm_manager.control import container_reads
from swarm_manager.core.invariants import violations

from tests.unit.manager.docker_api.obeying_nodes import Nodes
from tests.unit.manager.docker_api.served import Api, serving


@pytest.fixture
async def api() -> AsyncIterator[Api]:
    async with serving() as running:
        yield running


@pytest.fixture
async def nodes(api, monkeypatch):
    monkeypatch.setattr(container_reads, "PATIENCE_S", 0.0)
    nodes = Nodes(api)
    work = asyncio.create_task(nodes.run())
    yield nodes
    work.cancel()
    assert violations(api.store.snapshot) == []
