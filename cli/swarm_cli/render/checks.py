"""The lines of `doctor`."""

from collections import Counter
from collections.abc import Sequence
from itertools import groupby

from swarm_api.doctor_pb2 import Check
from swarm_api.text.enums import label

from swarm_cli.render.output import echo, one_line
from swarm_cli.render.trace import fitted

_COLORS = {Check.RESULT_WARNING: "yellow", Check.RESULT_FAILURE: "red"}


def print_checks(checks: Sequence[Check]) -> None:
    """Under each node's name a line for each check, with the remedy below it, in one piece; last, the totals."""
    for node, own in groupby(checks, lambda check: check.node):
        echo(one_line(node))
        for check in own:
            head = f"  {label(Check.Subject, check.subject):<15}{label(Check.Result, check.result):<9}"
            echo(fitted(head, check.finding), color=_COLORS.get(check.result))
            if check.remedy:
                echo(f"{' ' * len(head)}$ {one_line(check.remedy)}")
        echo()
    count = Counter(check.result for check in checks)
    results = (Check.RESULT_OK, Check.RESULT_WARNING, Check.RESULT_FAILURE)
    echo(", ".join(f"{label(Check.Result, result)}: {count[result]}" for result in results))
