"""The loop that the waits of clients share, on a clock that only its pauses advance."""

from itertools import islice
from types import SimpleNamespace

import pytest
from swarm_api.client import _polling


@pytest.mark.parametrize(
    ("timeout_s", "pause_first", "asked_at"),
    [(0, False, [0]), (3, False, [0, 2, 4]), (4, True, [2, 4]), (None, False, [0, 2, 4, 6, 8])],
)
def test_the_last_question_is_the_first_after_the_timeout(monkeypatch, timeout_s, pause_first, asked_at):
    pauses = []
    clock = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=pauses.append)
    monkeypatch.setattr(_polling, "time", clock)
    answers = _polling.poll(clock.monotonic, timeout_s, interval_s=2, pause_first=pause_first)
    assert list(islice(answers, 5)) == asked_at
