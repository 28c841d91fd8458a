"""One attempt to send a message, which ends in time whatever the receiver does."""

import asyncio
from importlib import import_module

from swarm_api.alert_state_pb2 import AlertChannel

from swarm_manager.alert_delivery import DeliveryError
from swarm_manager.core.alerts.conditions import plain_line
from swarm_manager.core.alerts.messages import Message

TIMEOUT_S = 15.0


async def deliver(channel: AlertChannel, message: Message, timeout_s: float = TIMEOUT_S) -> None:
    """Send the message, or raise DeliveryError."""
    # Most managers never need these libraries, and importing them would hold up the event loop.
    name = "mail" if channel.kind == AlertChannel.KIND_MAIL else "web"
    sender = await asyncio.to_thread(import_module, f"{__package__}.{name}")
    try:
        async with asyncio.timeout(timeout_s):
            await sender.send(channel, message)
    except TimeoutError:
        raise DeliveryError(f"It did not answer within {timeout_s:g} s.") from None
    except (OSError, ValueError) as error:
        raise DeliveryError(plain_line(f"It cannot be used: {str(error).rstrip('.')}.")) from error
