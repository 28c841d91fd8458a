"""The steps of `network trace`."""

from swarm_api.enums import label
from swarm_api.trace_pb2 import TraceStep

from swarm_cli.render.output import echo, one_line

_COLORS = {TraceStep.RESULT_WARNING: "yellow", TraceStep.RESULT_BROKEN: "red"}


def print_step(step: TraceStep) -> None:
    """A line with the stage, its result and the finding; the remedy below."""
    head = f"{label(TraceStep.Stage, step.stage):<10}{label(TraceStep.Result, step.result):<9}"
    echo(head + one_line(step.finding), color=_COLORS.get(step.result))
    if step.remedy:
        echo(" " * len(head) + one_line(step.remedy))
