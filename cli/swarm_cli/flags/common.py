"""Options that several commands share."""

from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, TypeVar

import click
from swarm_api.client.resources import make_filter
from swarm_api.control_pb2 import Filter
from swarm_api.text.similar_names import did_you_mean

from swarm_cli.errors import EXIT_FAILED, CliError
from swarm_cli.flags.output_format import OUTPUT_FORMAT
from swarm_cli.flags.param_type import SECONDS
from swarm_cli.render.output import echo
from swarm_cli.session import current

_Command = TypeVar("_Command", bound=Callable[..., Any])

DEFAULT_TIMEOUT_S = 300


def format_option(command: _Command) -> _Command:
    """`--format`, stored in the session."""

    def store(ctx: click.Context, param: click.Parameter, value: str | None) -> None:
        del ctx, param
        if value is not None:
            current().format = value

    return click.option(
        "--format",
        "-o",
        type=OUTPUT_FORMAT,
        metavar="FORMAT",
        expose_value=False,
        callback=store,
        help="Output format: table, json, yaml, jsonpath=PATH, or a template such as '{{.Name}}'.",
    )(command)


def reading_options(command: _Command) -> _Command:
    """`--format` and `--stale`, stored in the session."""

    def store(ctx: click.Context, param: click.Parameter, value: bool) -> None:
        del ctx, param
        current().stale = value

    return click.option(
        "--stale",
        is_flag=True,
        expose_value=False,
        callback=store,
        help="Read one manager's local state; works without a quorum, but may miss the latest changes.",
    )(format_option(command))


show_values_option = click.option(
    "--show-values", is_flag=True, help="Print the values of variables, commands and options, which may be passwords."
)
registry_auth_option = click.option(
    "--with-registry-auth", is_flag=True, help="Give each service your Docker login to the registry of its image."
)


def wide_option(command: _Command) -> _Command:
    """`--wide`, stored in the session."""
    text = "Print all columns, even if the terminal is too narrow."
    return _stored_flag("--wide", help=text)(command)


def quiet_option(command: _Command) -> _Command:
    """`--quiet` of commands that list objects, stored in the session."""
    return _stored_flag("--quiet", "-q", help="Print only IDs, or names for objects without an ID.")(command)


def _stored_flag(*names: str, help: str) -> Callable[[_Command], _Command]:  # noqa: A002 - as click has it
    def store(ctx: click.Context, param: click.Parameter, value: bool) -> None:
        del ctx
        setattr(current(), str(param.name), value)

    return click.option(*names, is_flag=True, expose_value=False, callback=store, help=help)


def list_options(*known: str, has_short: bool = True) -> Callable[[_Command], _Command]:
    """Options of commands that list objects: the reading options, `--quiet`, `--wide` and `--filter`.

    The command receives the filters as {key: [values]}.  `has_short=False`: `-f` is something else.
    """

    def decorate(command: _Command) -> _Command:
        return reading_options(quiet_option(wide_option(filter_option(known, has_short=has_short)(command))))

    return decorate


def filter_option(known: Sequence[str], *, has_short: bool = True, example: str = "") -> Callable[[_Command], _Command]:
    """`--filter KEY=VALUE`, which may be repeated; the command receives {key: [values]}."""
    such_as = f", such as {example}" if example else ""

    def parse(ctx: click.Context, param: click.Parameter, values: tuple[str, ...]) -> dict[str, list[str]]:
        del ctx, param
        filters: dict[str, list[str]] = {}
        for text in values:
            key, equals, value = text.partition("=")
            if key not in known or not equals:
                keys = ", ".join(known)
                raise click.BadParameter(f"{text!r} is not a filter; write KEY=VALUE with one of: {keys}{such_as}")
            filters.setdefault(key, []).append(value)
        return filters

    return click.option(
        *(("--filter", "-f") if has_short else ("--filter",)),
        "filters",
        multiple=True,
        callback=parse,
        metavar="KEY=VALUE",
        help=f"Filter by {', '.join(known)}{such_as}.",
    )


def check_filter(filters: Mapping[str, Sequence[str]], key: str, known: Collection[str]) -> None:
    """Raise a usage error for a value of this key that nothing can have: an empty list would hide the typing error."""
    for value in filters.get(key, ()):
        if value not in known:
            hint = did_you_mean(value, known) or f"; use one of: {', '.join(sorted(known))}"
            raise click.UsageError(f"{value!r} is not a value of the filter {key}{hint}")


def check_period(since: datetime | None, until: datetime | None) -> None:
    """Raise a usage error for a period that ends before it begins."""
    if since and until and since - until > timedelta(seconds=1):  # two durations count from two readings of the clock
        raise click.UsageError("--since is later than --until; a duration such as 10m counts back from now")


def wait_options(command: _Command, timeout_flags: Sequence[str] = ("--timeout",), remark: str = "") -> _Command:
    """`--detach`, `--quiet` and `--timeout` of commands that wait for services."""
    return click.option("--detach", "-d", is_flag=True, help="Exit immediately instead of waiting for tasks to run.")(
        wait_limits(command, timeout_flags, remark)
    )


def wait_limits(command: _Command, timeout_flags: Sequence[str] = ("--timeout",), remark: str = "") -> _Command:
    """`--quiet` and `--timeout` of commands that may wait. `remark` ends the help of the timeout."""
    command = click.option(
        *timeout_flags,
        "timeout_s",
        type=SECONDS,
        default=DEFAULT_TIMEOUT_S,
        show_default=True,
        help="Time to wait before exiting with code 4; 0 for no limit. The operation continues in the background. "
        + remark,
    )(command)
    return click.option("--quiet", "-q", is_flag=True, help="Suppress progress output.")(command)


def removal_options(command: _Command, timeout_flag: str = "--timeout") -> _Command:
    """`--detach` and `--timeout` of commands that remove a stack."""
    command = click.option(
        timeout_flag,
        "timeout_s",
        type=SECONDS,
        default=60,
        show_default=True,
        help="Time to wait for containers to stop; 0 for no limit.",
    )(command)
    return click.option(
        "--detach", "-d", is_flag=True, help="Exit immediately instead of waiting for containers to stop."
    )(command)


def object_filter(filters: Mapping[str, Sequence[str]]) -> Filter:
    """The managers' filter for `id`, `name` and `label`; a label is `KEY` or `KEY=VALUE`."""
    return make_filter(
        id_prefixes=filters.get("id", ()),
        name_prefixes=filters.get("name", ()),
        labels={text.partition("=")[0]: text.partition("=")[2] for text in filters.get("label", ())},
    )


def is_dangling(filters: Mapping[str, Sequence[str]]) -> bool | None:
    """The value of Docker's filter `dangling`; None without it."""
    values = filters.get("dangling")
    return click.BOOL.convert(values[-1], None, click.get_current_context()) if values else None


def each(names: Sequence[str], what: str, act: Callable[[str], None]) -> None:
    """Call `act` for every name; refusals are printed, and raise CliError at the end."""
    from swarm_api.client.errors import RequestError

    failed = []
    for name in names:
        try:
            act(name)
        except (RequestError, CliError) as error:
            if len(names) == 1 or (isinstance(error, CliError) and error.exit_code != EXIT_FAILED):
                raise
            echo(f"Error: {name}: {error}", err=True)
            failed.append(name)
    if failed:
        raise CliError(f"{len(failed)} of {len(names)} {what}s failed: {', '.join(failed)}; see the errors above.")
