"""The checks of `doctor` and the steps of `network trace`."""

import shutil
import sys
import textwrap
from collections import Counter
from collections.abc import Sequence
from itertools import groupby

from swarm_api.doctor_pb2 import Check
from swarm_api.text.enums import label
from swarm_api.trace_pb2 import TraceStep

from swarm_cli.render.output import echo, one_line

_CHECK_COLORS = {Check.RESULT_WARNING: "yellow", Check.RESULT_FAILURE: "red"}
_STEP_COLORS = {TraceStep.RESULT_WARNING: "yellow", TraceStep.RESULT_BROKEN: "red"}


def print_checks(checks: Sequence[Check]) -> None:
    """Under each node's name a line for each check, with the remedy below it, in one piece; last, the totals."""
    for node, own in groupby(checks, lambda check: check.node):
        echo(one_line(node))
        for check in own:
            head = f"  {label(Check.Subject, check.subject):<15}{label(Check.Result, check.result):<9}"
            echo(_fitted(head, check.finding), color=_CHECK_COLORS.get(check.result))
            if check.remedy:
                echo(f"{' ' * len(head)}$ {one_line(check.remedy)}")
        echo()
    count = Counter(check.result for check in checks)
    results = (Check.RESULT_OK, Check.RESULT_WARNING, Check.RESULT_FAILURE)
    echo(", ".join(f"{label(Check.Result, result)}: {count[result]}" for result in results))


def print_step(step: TraceStep) -> None:
    """A line with the stage, its result and the finding; the remedy below."""
    head = f"{label(TraceStep.Stage, step.stage):<10}{label(TraceStep.Result, step.result):<9}"
    echo(_fitted(head, step.finding), color=_STEP_COLORS.get(step.result))
    if step.remedy:
        echo(_fitted(" " * len(head), step.remedy))


def _fitted(head: str, text: str) -> str:
    """On a terminal the text wraps in its column, unless it has a command, which must be copied in one piece."""
    if not sys.stdout.isatty() or "'swarm-cli " in text:
        return head + one_line(text)
    width = max(shutil.get_terminal_size().columns - len(head), 1)
    lines = textwrap.wrap(one_line(text), width, break_long_words=False, break_on_hyphens=False)
    return head + ("\n" + " " * len(head)).join(lines)
