"""gRPC channels to the other managers, with this node's own certificate."""

import asyncio
import contextlib
from collections.abc import Callable

import grpc
from swarm_api.client.manager_channel import channel_options, keepalive, tls_credentials
from swarm_api.runtime.background_tasks import BackgroundTasks
from swarm_api.security.identity import NodeCredentials

_OPTIONS = channel_options(*keepalive(3, 2))  # a connection across a broken link is not reset, it only goes silent
_CONNECT_S = 1.0  # for a new certificate's connection to take over from the old one's
_GRACE_S = 5.0  # for calls on a channel that was replaced


class PeerChannels:
    """Channels to each address, opened on first use, and replaced when our certificate is renewed.

    Each has a connection of its own. Number 0 is for the managers' own calls, and the others for forwarded ones.
    A channel that works stays in use until the one with the new certificate is connected, so that no call waits.
    """

    def __init__(self, credentials: Callable[[], NodeCredentials]) -> None:
        self._credentials = credentials
        self._made_with: NodeCredentials | None = None
        self._channels: dict[tuple[str, int], grpc.aio.Channel] = {}
        self._background = BackgroundTasks()

    def channel(self, address: str, number: int = 0) -> grpc.aio.Channel:
        """A channel to the manager at `address` (host:port)."""
        current = self._credentials()
        if current is not self._made_with:
            self._made_with = current
            for known, old in list(self._channels.items()):
                if old.get_state() is grpc.ChannelConnectivity.READY:
                    self._background.start(self._hand_over(known))
                else:
                    self._background.start(self._channels.pop(known).close(_GRACE_S))
        if (address, number) not in self._channels:
            self._channels[address, number] = self._open(address)
        return self._channels[address, number]

    def _open(self, address: str) -> grpc.aio.Channel:
        assert self._made_with is not None
        return grpc.aio.secure_channel(address, tls_credentials(self._made_with), options=_OPTIONS)

    async def _hand_over(self, key: tuple[str, int]) -> None:
        """Connect with the renewed certificate, then let that channel take over."""
        made_with, new = self._made_with, self._open(key[0])
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(new.channel_ready(), _CONNECT_S)
        if made_with is self._made_with and key in self._channels:
            self._channels[key], new = new, self._channels[key]
        await new.close(_GRACE_S)  # the old one, unless there is a newer certificate by now

    async def close(self) -> None:
        """Close all channels at once."""
        await self._background.cancel()
        await asyncio.gather(*(channel.close(None) for channel in self._channels.values()), return_exceptions=True)
        self._channels.clear()
