"""The pace of periodic loops."""

import asyncio


def until_next(period_s: float) -> float:
    """The seconds until the next multiple of the period on the event loop's clock.

    Loops that sleep so wake up together: an idle manager's processor time goes mostly into single wake-ups.
    """
    return period_s - asyncio.get_running_loop().time() % period_s
