"""Reads command lines that were written for Docker's own clients.

A flag of theirs that is none of ours has another name here, or asks for what happens anyway, or is refused with what to
type. Their parser also takes `--detach=false` and `-f=FILE`, which click does not.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

import click

from swarm_cli.lazy import PartlyLazyGroup

_TRUTH = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
_OPPOSITES = {"--interactive": "--no-stdin", "--tty": "--no-tty", "--remove-orphans": "--keep-orphans"}


class Dialect(NamedTuple):
    """The flags that only Docker's form of one command has. Several are written with spaces between them."""

    accepted: str = ""  #: one that takes a value ends with `=`
    refused: Mapping[str, str] = {}  #: with what to do instead
    renamed: Mapping[str, str] = {}
    other_names: str = ""  #: of the command itself


class DockerGroup(PartlyLazyGroup):
    """A group whose commands also take Docker's flags. The dialect of its own options is under the empty name."""

    def __init__(self, *args: Any, dialects: Mapping[str, Dialect], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.dialects = dialects

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the options before the command."""
        return super().parse_args(ctx, list(_translated(ctx, self, args, self.dialects.get("", Dialect()))))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the command, and its arguments as it takes them."""
        own = (name for name, dialect in self.dialects.items() if args[0] in dialect.other_names.split())
        name, command, rest = super().resolve_command(ctx, [next(own, args[0]), *args[1:]])
        if command is None:
            return name, command, rest
        return name, command, list(_translated(ctx, command, rest, self.dialects.get(name or "", Dialect())))


def _translated(ctx: click.Context, command: click.Command, args: Sequence[str], dialect: Dialect) -> Iterator[str]:
    options = {
        flag: param
        for param in command.params
        if isinstance(param, click.Option)
        for flag in (*param.opts, *param.secondary_opts)
    }
    is_interspersed = command.context_settings.get("allow_interspersed_args", command.allow_interspersed_args)
    refused = {flag: advice for flags, advice in dialect.refused.items() for flag in flags.split()}
    accepted = dialect.accepted.split()
    words = iter(args)
    for word in words:
        flag, equals, value = word.partition("=")
        if word == "--" or not (is_interspersed or word.startswith("-")):
            yield from (word, *words)  # they belong to a subcommand, or to the user's program
        elif flag in refused and not ctx.resilient_parsing:
            raise click.UsageError(f"The option {flag} is not supported: {refused[flag]}", ctx)
        elif f"{flag}=" in accepted and not equals:
            next(words, None)
        elif flag in accepted or f"{flag}=" in accepted:
            continue
        elif (flag := dialect.renamed.get(flag, flag)) in options and equals:
            yield from _with_value(flag, value, options)
        else:
            yield flag if flag in options else word
            if _awaits_value(flag if flag in options else word, options):
                yield from islice(words, 1)


def _awaits_value(word: str, options: Mapping[str, click.Option]) -> bool:
    """Return whether the next word is a value, also after a group of letters such as `-Te`."""
    flags = [word] if word.startswith("--") else [f"-{letter}" for letter in word[1:]] if word.startswith("-") else []
    takes_value = [flag in options and not options[flag].is_flag for flag in flags]
    return takes_value[-1:] == [True] and not any(takes_value[:-1])


def _with_value(flag: str, value: str, options: Mapping[str, click.Option]) -> list[str]:
    option = options[flag]
    if not option.is_flag:
        return [flag, value]
    if (truth := _TRUTH.get(value.lower())) is None:
        return [f"{flag}={value}"]  # click says what is wrong
    opposites = (_OPPOSITES.get(name, "") for name in option.opts)
    return [flag] if truth else [opposite for opposite in opposites if opposite in options]
