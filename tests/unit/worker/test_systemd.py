"""What the daemon reports to systemd."""

import asyncio
import os
import socket

import pytest
from swarm_worker.node.systemd import Notifier


async def test_it_reports_ready_and_then_feeds_the_watchdog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", f"@notify-{os.getpid()}")
    monkeypatch.setenv("WATCHDOG_USEC", "40000")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0notify-{os.getpid()}")
        systemd.setblocking(False)
        reporting = asyncio.create_task(Notifier().run())
        received = [await asyncio.get_running_loop().sock_recv(systemd, 100) for _ in range(3)]
        reporting.cancel()
    assert received == [b"READY=1", b"WATCHDOG=1", b"WATCHDOG=1"]
    assert "NOTIFY_SOCKET" not in os.environ
