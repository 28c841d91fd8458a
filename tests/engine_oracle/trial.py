"""Plays seeds on both sides."""

import asyncio
import json
import os
from collections.abc import Iterable
from pathlib import Path

from testbed.clients import CLUSTER_SOCKET
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm
from tests.engine_oracle.bodies import IMAGE
from tests.engine_oracle.comparison import Difference, differences
from tests.engine_oracle.player import play

_MOVES = 25


def compare_with_engine(swarm: Swarm, seeds: Iterable[int], folder: Path) -> list[Difference]:
    """Return the differences of all seeds, and leave their transcripts in the folder.

    The requests go to one manager, and the events come from another.
    """
    found: list[Difference] = []
    with Testbed(f"plain-{os.getpid()}") as testbed:
        (plain,) = testbed.up(1, images=[IMAGE], engine="28")
        for seed in seeds:
            engine, cluster = asyncio.run(_play_both(seed, plain, swarm))
            file = folder / f"{seed}.json"
            file.write_text(json.dumps({"engine": engine, "cluster": cluster}, indent=1))
            found += [seen._replace(context=f"{file}: {seen.context}") for seen in differences(engine, cluster)]
    return found


async def _play_both(seed: int, plain: Host, swarm: Swarm) -> tuple[dict, dict]:
    return await asyncio.gather(
        play(seed, _MOVES, plain.engine.socket, plain.engine.socket),
        play(seed, _MOVES, _cluster_socket(swarm.hosts[0]), _cluster_socket(swarm.hosts[1])),
    )


def _cluster_socket(manager: Host) -> Path:
    init = manager.init()
    assert init is not None
    return Path(f"/proc/{init.pid}/root{CLUSTER_SOCKET}")
