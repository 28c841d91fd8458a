"""A task waits for a registry that is busy, so that a passing error fails no update."""

import asyncio
from collections.abc import Awaitable, Callable

from swarm_worker.tasks.runtime import RegistryBusyError

#: About a minute in all. A quota that is used up lasts for hours, and the user has to learn of that.
_PAUSES_S = (5.0, 15.0, 30.0)


async def outlast_busy_registry(obtain: Callable[[], Awaitable[None]], progress: Callable[[str], None]) -> None:
    """Get an image, and try again while its registry is busy."""
    for pause_s in _PAUSES_S:
        try:
            return await obtain()
        except RegistryBusyError:
            progress("its registry is busy, and will be asked again")
            await asyncio.sleep(pause_s)
    return await obtain()
