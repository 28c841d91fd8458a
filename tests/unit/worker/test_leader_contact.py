"""The silence since the last confirmed heartbeat, through a freeze, a restart and a reboot."""

import asyncio
from math import inf
from pathlib import Path

from swarm_worker.manager_link.contact import LeaderContact


def silence_at(now_s: float, path: Path) -> float:
    silences: list[float] = []
    LeaderContact(path, bool, silences.append, lambda: now_s).check()
    return silences[0]


async def test_the_silence_counts_from_the_sending_and_outlasts_the_daemon(tmp_path: Path) -> None:
    path, silences = tmp_path / "last", []
    contact = LeaderContact(path, bool, silences.append, lambda: 100)
    contact.confirm(10)
    contact.confirm(99)
    assert silences == [inf, 90, 90, 1]  # each silence is passed on before it ends
    saving = asyncio.create_task(contact.keep_saved())
    async with asyncio.timeout(30):
        while silence_at(120, path) != 21:  # noqa: ASYNC110 - a file has no event
            await asyncio.sleep(0.01)
    saving.cancel()


def test_a_heartbeat_from_before_a_reboot_does_not_count(tmp_path: Path) -> None:
    (tmp_path / "last").write_text("another-boot 99")
    assert silence_at(100, tmp_path / "last") == inf
