"""What became of a step. A test that was skipped has not passed."""

from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

#: Reasons of skips that leave no gap: the test is for another kind of installation, database or engine.
_COVERED_ELSEWHERE = (
    "for other forms",
    "for machines with wireguard-go",
    "MySQL has no versioned tables",
    "newer engines need --dns, as in test_plain_containers_join_an_attachable_network",
)


@dataclass
class Result:
    """The last run of a step that came to its end."""

    has_failed: bool
    seconds: int
    earlier_failures: int
    passed_tests: int = 0
    skips: list[str] = field(default_factory=list)
    files: list[str] = field(default_factory=list)  #: the names of those that it built

    def count_tests(self, report: Path) -> None:
        """Read pytest's JUnit report. Without a test in it, the step has failed, whatever its exit code."""
        try:
            cases = list(ElementTree.parse(report).iter("testcase"))  # noqa: S314 - our own pytest wrote it
        except (FileNotFoundError, ElementTree.ParseError):
            cases = []
        for case in cases:
            skip = case.find("skipped")
            if case.find("failure") is not None or case.find("error") is not None:
                self.has_failed = True
            elif skip is None:
                self.passed_tests += 1
            elif skip.get("message") not in _COVERED_ELSEWHERE:
                self.skips.append(f"{case.get('name')}: {skip.get('message')}")
        if not self.passed_tests and not self.skips:
            self.has_failed = True

    def suffices(self, *, accept_skips: bool) -> bool:
        return not self.has_failed and (accept_skips or not self.skips)

    def __str__(self) -> str:
        outcome = "INCOMPLETE" if self.skips else "passed"
        parts = ["FAILED" if self.has_failed else outcome, f"{self.seconds} s"]
        if self.passed_tests:
            parts.append(f"tests passed: {self.passed_tests}")
        if self.earlier_failures:
            parts.append(f"earlier failures: {self.earlier_failures}")
        return ", ".join(parts) + "".join(f"\n    skipped {skip}" for skip in self.skips)
