"""A virtual clock for the client's attempts to reach a manager."""

import time


class ClientClock:
    """Stands in for the module `time`. Only sleep moves it, so a busy machine does not."""

    def __init__(self) -> None:
        self._start_s = time.monotonic()
        self.slept_s = 0.0

    def monotonic(self) -> float:
        return self._start_s + self.slept_s

    def sleep(self, seconds: float) -> None:
        self.slept_s += seconds
