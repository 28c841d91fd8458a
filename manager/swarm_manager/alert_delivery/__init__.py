"""Sends a message to a channel, by HTTP or by mail."""


class DeliveryError(Exception):
    """A channel did not take a message. The text says why, without the secret parts of its URL."""
