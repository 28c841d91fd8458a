"""Brings the stored notices to the channels, and sends the heartbeats. No channel holds up another."""

import asyncio

from swarm_api.kinds import ALERTING, CLUSTER

from swarm_manager.core.alerts.channels import settings_of
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.leader.channel_sender import ChannelSender
from swarm_manager.leader.jobs import start_job
from swarm_manager.store.interface import Store


class AlertSender:
    """The leader's loop."""

    def __init__(self, store: Store, first_retry_s: float = 1.0) -> None:
        self._store = store
        self._first_retry_s = first_retry_s

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        senders: dict[tuple[object, ...], asyncio.Task[None]] = {}
        async with self._store.subscribe(ALERTING, CLUSTER) as changes, asyncio.TaskGroup() as group:
            while True:
                channels = {settings_of(channel): channel for channel in alerting_of(self._store.snapshot).channels}
                for outdated in senders.keys() - channels.keys():
                    senders.pop(outdated).cancel()
                for settings, channel in channels.items():
                    if settings not in senders or senders[settings].done():
                        sender = ChannelSender(self._store, channel, term, self._first_retry_s)
                        senders[settings] = start_job(group, sender.run)
                await changes.wait()
