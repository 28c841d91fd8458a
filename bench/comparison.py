"""Sets the figures of two versions of Raftswarm side by side, from the JSON reports of their turns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

from bench.figures import aligned, median, worst

JsonReport = Mapping[str, Any]

_NOISE = 1.1
_LEAST_TURNS = 2  # one turn cannot tell a slip from a busy minute
_COSTS = ("s", "ms", "MiB", "% of a core")


@dataclass
class Turns:
    """One figure of one version, with an entry for each turn. None means that a sample never came."""

    medians: list[float | None] = field(default_factory=list)
    largest: list[float | None] = field(default_factory=list)
    peer_ratios: list[float | None] = field(default_factory=list)

    def add(self, figure: Mapping[str, Any]) -> None:
        self.medians.append(figure["ours"]["median"])
        self.largest.append(figure["ours"]["worst"])
        self.peer_ratios.append(figure["ratio"])


@dataclass
class Row:
    """One figure of the checkout and of the commit that it is compared with."""

    what: str
    unit: str
    peer_name: str
    checkout: Turns = field(default_factory=Turns)
    commit: Turns = field(default_factory=Turns)

    @property
    def ratio(self) -> float | None:
        ours = median(self.checkout.medians)
        theirs = median(self.commit.medians)
        return None if ours is None or not theirs else ours / theirs

    @property
    def verdict(self) -> str:
        """Name a difference of over a tenth that every turn shows. A figure that is no cost or rate gets none."""
        is_rate = self.unit.endswith("/s")
        if self.ratio is None or not (is_rate or self.unit in _COSTS):
            return ""
        ours = [value for value in self.checkout.medians if value is not None]
        theirs = [value for value in self.commit.medians if value is not None]
        if min(len(ours), len(theirs)) < _LEAST_TURNS:
            return ""
        if self.ratio > _NOISE and min(ours) > max(theirs):
            return "better" if is_rate else "WORSE"
        if self.ratio < 1 / _NOISE and max(ours) < min(theirs):
            return "WORSE" if is_rate else "better"
        return ""

    def as_dict(self) -> dict[str, object]:
        return {**asdict(self), "ratio": self.ratio, "verdict": self.verdict}


def compare(of_checkout: Sequence[JsonReport], of_commit: Sequence[JsonReport]) -> list[Row]:
    """Return a row for each figure that either version reported."""
    rows: dict[str, Row] = {}

    def row_of(figure: Mapping[str, Any]) -> Row:
        peer_name = figure["peer"]["name"] if figure["peer"] else ""
        return rows.setdefault(figure["what"], Row(figure["what"], figure["unit"], peer_name))

    for report in of_checkout:
        for figure in report["figures"]:
            row_of(figure).checkout.add(figure)
    for report in of_commit:
        for figure in report["figures"]:
            row_of(figure).commit.add(figure)
    return list(rows.values())


def table(rows: Sequence[Row], commit: str) -> str:
    """Format the rows for people."""
    head = ("WHAT", "UNIT", "CHECKOUT median (max)", commit, "RATIO", "", "EACH AGAINST THE PEER")
    return "\n".join(aligned([head, *map(_cells, rows)]))


def _cells(row: Row) -> tuple[str, ...]:
    ours = _number(median(row.checkout.peer_ratios))
    theirs = _number(median(row.commit.peer_ratios))
    against_peer = f"{ours}; {theirs} of {row.peer_name}" if row.peer_name else ""
    ratio = "-" if row.ratio is None else f"{row.ratio:.2f}"
    return (row.what, row.unit, _result(row.checkout), _result(row.commit), ratio, row.verdict, against_peer)


def _result(turns: Turns) -> str:
    if median(turns.medians) is None:
        return "no result"
    return f"{_number(median(turns.medians))} ({_number(worst(turns.largest))})"


def _number(value: float | None) -> str:
    if value is None:
        return "-"
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"
