"""Printing what tasks print, for `service logs`, `stack logs`, `task logs` and `logs`."""

import re
from collections.abc import Callable
from typing import Any, TypeVar

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.log_merge import LogOptions
from swarm_api.containers_pb2 import LogSelection

from swarm_cli.errors import IncompleteError
from swarm_cli.flags.common import check_filter, check_period, filter_option, format_option
from swarm_cli.flags.param_type import ParamType, parse_moment
from swarm_cli.render.logs import LogStyle, LogWriter
from swarm_cli.render.output import warn
from swarm_cli.session import Session

_Command = TypeVar("_Command", bound=Callable[..., Any])
_STREAMS = ("stdout", "stderr")
_MAX_TAIL = 2**31 - 1  # every engine can count that far
_WITH_FRACTION = re.compile(r"(\d{9,11}|.*:\d\d:\d\d)[.,](\d+)(Z|[+-][\d:]+|)")


def log_options(command: _Command) -> _Command:
    """The options of the commands that print the logs of tasks."""
    details = click.option("--details", is_flag=True, help="Show extra attributes from the logging driver.")
    filters = filter_option(("stream", "node", "slot"), has_short=False, example="stream=stderr")
    grep = click.option(
        "--grep", default="", metavar="PATTERN", help="Show only lines that match a regular expression."
    )
    no_kept = click.option("--no-kept", is_flag=True, help="Leave out removed tasks, and those from before a stop.")
    return node_log_options(grep(no_kept(details(filters(command)))))


def node_log_options(command: _Command) -> _Command:
    """Those of them that apply to the logs of nodes, too."""
    moment = ParamType("time", _parse_time)
    options = (
        click.option("--follow", "-f", is_flag=True, help="Follow log output."),
        click.option(
            "--tail",
            "-n",
            type=ParamType("number", _parse_tail),
            help="Number of lines to show from the end of each log. Default: all.",
        ),
        click.option(
            "--since", type=moment, help="Show logs since a timestamp (2026-12-17T09:00) or a relative time (10m)."
        ),
        click.option("--until", type=moment, help="Show logs until a timestamp or a relative time."),
        click.option("--timestamps", "-t", is_flag=True, help="Show timestamps."),
        click.option("--no-prefix", is_flag=True, help="Do not prefix lines with the task name."),
        click.option("--raw", is_flag=True, help="Do not escape control characters on a terminal."),
        format_option,
    )
    for option in reversed(options):
        command = option(command)
    return command


def show_logs(
    session: Session,
    selection: LogSelection,
    *,
    timestamps: bool,
    no_prefix: bool,
    raw: bool,
    no_kept: bool = False,
    **wanted: Any,
) -> None:
    """Print the lines of a selection of tasks; IncompleteError when some could not be read."""
    writer = LogWriter(
        LogStyle(session.format, not no_prefix, timestamps=timestamps, raw=raw, details=wanted["details"])
    )
    options = _options(**wanted)
    if no_kept:
        selection.ClearField("history")
    else:
        selection.history.MergeFrom(options.history())
    stream = session.client.logs(selection, options, on_problem=warn)
    for lines in stream:
        writer.write(lines)
    if stream.missing:
        count, noun = len(stream.missing), "node" if selection.nodes or selection.HasField("routes") else "task"
        raise IncompleteError(f"The lines of {count} {noun}{'' if count == 1 else 's'} are missing; see the warnings.")


def _parse_tail(text: str) -> int | None:
    if text == "all":
        return None
    if not text.isdecimal():
        raise ValueError(f"{text!r} is not a number of lines: write a number, or all")
    return min(int(text), _MAX_TAIL)


def _parse_time(text: str) -> Timestamp:
    """Parse a time with the nanoseconds that `--timestamps` prints, which a datetime would lose."""
    moment = Timestamp()
    if exact := _WITH_FRACTION.fullmatch(text):
        seconds, fraction, zone = exact.groups()
        moment.FromDatetime(parse_moment(seconds + zone))
        moment.nanos = int(fraction[:9].ljust(9, "0"))
    else:
        moment.FromDatetime(parse_moment(text))
    return moment


def _options(
    follow: bool,
    tail: int | None,
    since: Timestamp | None,
    until: Timestamp | None,
    details: bool,
    filters: dict[str, list[str]],
    grep: str = "",
) -> LogOptions:
    if follow and until is not None:
        raise click.UsageError("--until cannot be combined with --follow, which has no end")
    if since is not None and until is not None:
        check_period(since.ToDatetime(), until.ToDatetime())
    check_filter(filters, "stream", _STREAMS)
    streams = filters.get("stream", _STREAMS)
    if unknown := next((one for one in filters.get("slot", ()) if not one.isdecimal()), None):
        raise click.UsageError(f"{unknown!r} is not the number of a slot")
    return LogOptions(
        follow=follow,
        tail=tail,
        since=since,
        until=until,
        stdout="stdout" in streams,
        stderr="stderr" in streams,
        details=details,
        grep=grep,
        nodes=frozenset(filters.get("node", ())),
        slots=frozenset(map(int, filters.get("slot", ()))),
    )
