"""Says how far the mounted files of a deploy have got, if they take a while."""

import time

from swarm_api.project.progress import Event, Progress
from swarm_api.text.sizes import size

_INTERVAL_S = 2.0


class SentFilesProgress:
    """The `on_sent` or the `on_stored` of one deploy."""

    def __init__(self, progress: Progress, verb: str = "Sent") -> None:
        self._verb = verb
        self._progress = progress
        self._said_at = time.monotonic()

    def __call__(self, sent_bytes: int, total_bytes: int) -> None:
        """Report the bytes, unless the last report was only a moment ago."""
        if time.monotonic() - self._said_at >= _INTERVAL_S:
            self._said_at = time.monotonic()
            self._progress(Event("step", f"{self._verb} {size(sent_bytes)} of {size(total_bytes)} of mounted files"))
