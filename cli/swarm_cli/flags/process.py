"""Options of the commands that reach into a service's containers."""

from collections.abc import Callable, Sequence

import click

from swarm_cli.flags.param_type import Number, ParamType


def command_words(ctx: click.Context, param: click.Parameter, words: tuple[str, ...]) -> tuple[str, ...]:
    """The words after the task, without the `--` that users of kubectl put there."""
    if words[:1] == ("--",):
        words = words[1:]
    elif words and words[0].startswith("-") and param.required:  # those of `run` may be arguments of an entrypoint
        raise click.UsageError(f"Options come before the task: put {words[0]} in front of {ctx.params['target']}.")
    if param.required and not words:
        raise click.MissingParameter(ctx=ctx, param=param)
    return words


def _folder(text: str) -> str:
    if text and not text.startswith("/"):
        raise ValueError(f"{text!r} is not an absolute path")
    return text


def _named_variable(text: str) -> str:
    if not text.partition("=")[0]:
        raise ValueError(f"{text!r} has no name; write KEY=VALUE")
    return text


user_option = click.option(
    "--user", "-u", default="", metavar="NAME|UID[:GROUP|GID]", help="User to run the command as."
)
workdir_option = click.option(
    "--workdir", "-w", default="", type=ParamType("dir", _folder), help="Working directory in the container."
)
env_option = click.option(
    "--env",
    "-e",
    multiple=True,
    type=ParamType("key[=value]", _named_variable),
    help="Set an environment variable; KEY alone takes its value from the shell or from .env.",
)
index_option = click.option("--index", type=Number(1, 2**32), help="Number of the replica.")


def with_values(env: Sequence[str], lookup: Callable[[str], str | None]) -> list[str]:
    """Return each as KEY=VALUE. A KEY without a value here is left out, so that it does not empty the service's own."""
    known = (text for text in env if "=" in text or lookup(text) is not None)
    return [text if "=" in text else f"{text}={lookup(text)}" for text in known]


def replica(service: str, index: int | None) -> str:
    """Return the name of one replica, or of the service."""
    return service if index is None else f"{service}.{index}"
