"""Cancellation of asyncio tasks that something else hides."""

import asyncio


def reraise_if_cancelled() -> None:
    """Raise CancelledError if the running task was cancelled; for `except` arms that would otherwise continue.

    Two libraries blur it. grpc.aio raises CancelledError also when a call was cancelled, by the server or with its
    channel, which is not a cancellation of the task that awaits it. And a TaskGroup whose child fails at the moment the
    group is cancelled raises the child's error alone.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError
