"""The steps of `network trace`."""

import shutil
import sys
import textwrap

from swarm_api.text.enums import label
from swarm_api.trace_pb2 import TraceStep

from swarm_cli.render.output import echo, one_line

_COLORS = {TraceStep.RESULT_WARNING: "yellow", TraceStep.RESULT_BROKEN: "red"}


def print_step(step: TraceStep) -> None:
    """A line with the stage, its result and the finding; the remedy below."""
    head = f"{label(TraceStep.Stage, step.stage):<10}{label(TraceStep.Result, step.result):<9}"
    echo(fitted(head, step.finding), color=_COLORS.get(step.result))
    if step.remedy:
        echo(fitted(" " * len(head), step.remedy))


def fitted(head: str, text: str) -> str:
    """On a terminal the text wraps in its column, unless it has a command, which must be copied in one piece."""
    if not sys.stdout.isatty() or "'swarm-cli " in text:
        return head + one_line(text)
    width = max(shutil.get_terminal_size().columns - len(head), 1)
    lines = textwrap.wrap(one_line(text), width, break_long_words=False, break_on_hyphens=False)
    return head + ("\n" + " " * len(head)).join(lines)
