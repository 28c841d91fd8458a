"""Metrics as the text that Prometheus reads, made in slices, so that the event loop is never busy for long.

A collector is a generator of metrics.  One that has much to count yields None now and then: others may run there.
A thread would not do: Python runs one at a time, and the event loop would wait for it after each of its own calls.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from typing import Protocol

from prometheus_client import generate_latest
from prometheus_client.core import GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector as LibraryCollector

from swarm_api.runtime.latencies import Latencies

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
SLICE_S = 0.005
YIELD_S = 0.001  # so that other threads run, too: Raft has one


class Collector(Protocol):
    """Something that has metrics; prometheus_client's own collectors are some, too."""

    def collect(self) -> Iterable[Metric | None]:
        """All metrics at this moment; None: a point at which others may run."""


class _Family(LibraryCollector):
    def __init__(self, family: Metric) -> None:
        self._family = family

    def collect(self) -> Iterator[Metric]:
        yield self._family


async def render(collectors: Iterable[Collector]) -> bytes:
    """The text of all metrics."""
    parts: list[bytes] = []
    clock = asyncio.get_running_loop().time
    began = clock()
    for collector in collectors:
        for family in collector.collect():
            if family is not None:
                parts.append(generate_latest(_Family(family)))
            if clock() - began > SLICE_S:
                await asyncio.sleep(YIELD_S)
                began = clock()
    return b"".join(parts)


def histogram(name: str, text: str, latencies: Latencies) -> Metric:
    """A histogram without labels."""
    return HistogramMetricFamily(name, text, buckets=latencies.buckets, sum_value=latencies.sum_s)


def histograms(name: str, text: str, label: str, latencies: Mapping[str, Latencies]) -> Metric:
    """A histogram for each value of a label."""
    family = HistogramMetricFamily(name, text, labels=[label])
    for value, one in sorted(latencies.items()):
        family.add_metric([value], one.buckets, one.sum_s)
    return family


def gauge(name: str, text: str, value: float) -> Metric:
    """A value without labels."""
    return GaugeMetricFamily(name, text, value=value)


def gauges(name: str, text: str, label: str, values: Mapping[str, float]) -> Metric:
    """A value for each value of a label."""
    family = GaugeMetricFamily(name, text, labels=[label])
    for label_value, value in sorted(values.items()):
        family.add_metric([label_value], value)
    return family
