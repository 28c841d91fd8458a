"""The pace of periodic loops."""

import asyncio


def until_next(period_s: float) -> float:
    """The seconds until the next multiple of the period on the event loop's clock.

    Loops that sleep so wake up together: an idle manager's processor time goes mostly into single wake-ups.
    """
    return period_s - asyncio.get_running_loop().time() % period_s


def retry_pause_s(waited_s: float, longest_s: float) -> float:
    """The pause before the next attempt. It is short at first, so it adds at most a small share to the wait."""
    return min(max(waited_s / 8, 0.005), longest_s)
