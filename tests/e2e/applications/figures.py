"""What the seeds of one run have found and measured."""

import statistics
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from tests.e2e.applications.judges import Datum

Record = tuple[int, str, Datum]  # with its seed and its application


@dataclass
class Figures:
    findings: list[str] = field(default_factory=list)
    kept_by_compose: set[Record] = field(default_factory=set)  # through at least one day
    lost: set[Record] = field(default_factory=set)  # what the cluster lacked on a day when compose had it
    opened: set[tuple[int, str, str]] = field(default_factory=set)  # private pages, by seed, application and side
    warnings: Counter[str] = field(default_factory=Counter)  # at the second `up`, by side
    gaps_s: dict[str, dict[str, list[float]]] = field(default_factory=lambda: defaultdict(dict))  # by service and side

    def note_gap(self, service: str, side: str, gap_s: float) -> None:
        self.gaps_s[service].setdefault(side, []).append(gap_s)

    def report(self) -> str:
        lines = [f"findings: {len(self.findings)}", *(f"  {finding}" for finding in self.findings)]
        lines.append(f"data lost or hidden: {len(self.lost)} of the {len(self.kept_by_compose)} that compose kept")
        lines.append(f"private pages opened: {len(self.opened)}")
        lines.append(f"warnings at a second up: {self.warnings['cluster']}; compose gave {self.warnings['compose']}")
        return "\n".join([*lines, *self._gap_lines()])

    def _gap_lines(self) -> list[str]:
        """Compare each service's medians over the seeds, and then their sums."""
        lines, sums_s = [], Counter[str]()
        for service, by_side in sorted(self.gaps_s.items()):
            medians_s = {side: statistics.median(gaps_s) for side, gaps_s in sorted(by_side.items())}
            lines.append(f"  {service}: " + ", ".join(f"{side} {gap_s:.1f} s" for side, gap_s in medians_s.items()))
            if len(medians_s) == 2:
                sums_s.update(medians_s)
        ratio = f"{sums_s['cluster'] / sums_s['compose']:.2f} times that of compose" if sums_s else "not compared"
        return [f"gap in the update of one replica with a volume: {ratio}", *lines]
