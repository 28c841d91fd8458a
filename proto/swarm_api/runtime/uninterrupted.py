"""Work that has to reach its end once it has begun."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import TypeVar

T = TypeVar("T")


async def uninterrupted(work: Awaitable[T]) -> T:
    """Return the work's result.  A cancellation waits for the work, and is raised afterwards."""
    result = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(result)
    finally:
        while not result.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait({result})
