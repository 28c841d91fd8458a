"""The schedule flags of `service create` and `service update`."""

from collections.abc import Callable, Mapping
from typing import Any

import click
from swarm_api.defaults import SCHEDULE_HISTORY_LIMIT
from swarm_api.spec.crontab import parse_crontab
from swarm_api.specs_pb2 import CronSchedule, ServiceSpec
from swarm_api.syntax.schedules import fill_schedule

from swarm_cli.flags.param_type import DURATION, Number, enum_choice


def schedule_options() -> list[Callable[[Any], Any]]:
    """The flags themselves."""
    option = click.option
    return [
        option(
            "--schedule", metavar="CRONTAB", help="Run the job on a schedule, such as '*/5 * * * *'; '' removes it."
        ),
        option(
            "--time-zone",
            "--timezone",
            metavar="ZONE",
            help="IANA time zone of the schedule. Default: the job's TZ, or UTC.",
        ),
        option(
            "--concurrency",
            type=enum_choice(CronSchedule.Concurrency),
            help="Policy for overlapping runs. Default: forbid.",
        ),
        option("--starting-deadline", type=DURATION, help="Skip runs that are late by more than this."),
        option(
            "--keep-runs", type=Number(min=1), help=f"Number of past runs to keep. Default: {SCHEDULE_HISTORY_LIMIT}."
        ),
        option("--suspend/--no-suspend", default=None, help="Suspend the schedule."),
    ]


def apply_schedule(spec: ServiceSpec, flags: Mapping[str, Any]) -> None:
    """Apply the given flags to the spec's schedule.  ValueError when one is invalid."""
    expression = flags.get("schedule")
    names = ("time_zone", "concurrency", "starting_deadline", "keep_runs", "suspend")
    given = {name: flags[name] for name in names if flags.get(name) is not None}
    if expression == "":
        spec.ClearField("schedule")
    elif expression is not None:
        parse_crontab(expression)
        spec.schedule.expression = expression
        spec.schedule.manual = False
    if given and not spec.HasField("schedule"):
        flag = next(iter(given)).replace("_", "-")
        raise ValueError(f"--{flag} needs --schedule, which says when the job runs.")
    if given:
        fill_schedule(spec.schedule, given)
