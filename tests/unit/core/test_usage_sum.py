"""The sum of the nodes' histories, whenever they answer and whatever their clocks say."""

from swarm_api.defaults import USAGE_POINTS, USAGE_STEP_S
from swarm_api.node_readings_pb2 import ReadingsPart
from swarm_api.readings_pb2 import UsagePoints
from swarm_api.usage_points import GAP
from swarm_manager.core.cluster.usage_sum import UsageSum


class Chart:
    """A caller's view of a sum."""

    def __init__(self) -> None:
        self.step = 100_000
        self._sum = UsageSum()
        self._points: dict[int, int] = {}

    def answer(self, node_id: str, *values: int, ahead_steps: int = 0) -> None:
        step, points = self.step + ahead_steps, UsagePoints(millicpus=values, memory_bytes=values)
        part = ReadingsPart(last_step=step, points=points, now_ms=step * USAGE_STEP_S * 1000)
        self._sum.add(node_id, part, self.step * USAGE_STEP_S)

    def shown(self) -> list[int]:
        news = self._sum.take_news(self.step * USAGE_STEP_S)
        first_step = news.since.seconds // USAGE_STEP_S
        self._points = {step: value for step, value in self._points.items() if step < first_step}
        self._points.update(enumerate(news.points.millicpus, first_step))
        return [value for value in self._points.values() if value != GAP]


def test_the_newest_point_waits_for_all_nodes() -> None:
    chart = Chart()
    chart.answer("n1", 1, 2)
    assert chart.shown() == [1, 2]
    chart.answer("n2", 10, 20, ahead_steps=500)
    chart.step += 1
    chart.answer("n1", 3)
    assert chart.shown() == [11, 22]
    chart.answer("n2", 30, ahead_steps=500)
    assert chart.shown() == [11, 22, 33]


def test_a_silent_node_is_not_waited_for_and_counts_once_when_it_is_back() -> None:
    chart = Chart()
    chart.answer("n1", 1)
    chart.answer("n2", 10)
    chart.step += 3
    chart.answer("n1", 1, 1, 1)
    assert chart.shown() == [11, 1, 1, 1]
    chart.answer("n2", 10, 10, GAP, 10)
    assert chart.shown() == [11, 11, 1, 11]


def test_absurd_answers_stay_within_an_hour_and_a_message() -> None:
    chart = Chart()
    for node_id in ("n1", "n2"):
        chart.answer(node_id, *[2**63 - 1] * 5000)
    assert chart.shown() == [2**63 - 1] * USAGE_POINTS
