"""Commands that are imported on first use, so that `swarm-cli --help` imports none of them."""

from collections.abc import Mapping
from dataclasses import dataclass
from importlib import import_module

import click

from swarm_cli.deferred_imports import RARELY_USED, deferred


@dataclass(frozen=True, slots=True)
class Entry:
    """A command of a LazyGroup: where to import it from, and its line in the help."""

    target: str  #: `module:attribute`
    help: str
    section: str = "Commands"


class PartlyLazyGroup(click.Group):
    """A group that has the commands added to it, and those in `targets`: `module:attribute` by name."""

    def __init__(self, *args: object, targets: Mapping[str, str], **kwargs: object) -> None:
        super().__init__(*args, **kwargs)  # type: ignore[arg-type]  # passed through
        self._targets = targets

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of the commands, in alphabetical order."""
        return sorted({*super().list_commands(ctx), *self._targets})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """The command, which is imported if it was not added."""
        if cmd_name in self.commands or cmd_name not in self._targets:
            return super().get_command(ctx, cmd_name)
        module, _, attribute = self._targets[cmd_name].partition(":")
        with deferred(*RARELY_USED):
            import_module("swarm_api.client.client")  # most commands import it later, when nothing is deferred
            command = getattr(import_module(module), attribute)
        assert isinstance(command, click.Command)
        return command


class LazyGroup(PartlyLazyGroup):
    """A group whose commands are all listed in a table, so that not even its help imports them."""

    def __init__(
        self, *args: object, entries: Mapping[str, Entry], short_help_page: str = "", **kwargs: object
    ) -> None:
        super().__init__(*args, targets={name: entry.target for name, entry in entries.items()}, **kwargs)
        self._entries = entries
        self._short_help_page = short_help_page

    def get_help(self, ctx: click.Context) -> str:
        """Return what `--help` prints: the short page, if there is one. `format_help` always writes the whole."""
        if not self._short_help_page:
            return super().get_help(ctx)
        return f"{self.get_usage(ctx)}\n\n{self._short_help_page}"

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of the commands, in the order of the table."""
        del ctx
        return list(self._entries)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the list of commands from the table, without importing them."""
        del ctx
        sections: dict[str, list[tuple[str, str]]] = {}
        for name, entry in self._entries.items():
            sections.setdefault(entry.section, []).append((name, entry.help))
        for section, rows in sections.items():
            with formatter.section(section):
                formatter.write_dl(rows)
