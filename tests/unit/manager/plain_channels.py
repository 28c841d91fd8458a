"""Channels between managers, for tests without certificates."""

import grpc


class Channels:
    """`PeerChannels` without TLS."""

    def __init__(self) -> None:
        self._open: dict[tuple[str, int], grpc.aio.Channel] = {}

    def channel(self, address: str, number: int = 0) -> grpc.aio.Channel:
        if (address, number) not in self._open:
            self._open[address, number] = grpc.aio.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)])
        return self._open[address, number]

    async def close(self) -> None:
        for channel in self._open.values():
            await channel.close()
