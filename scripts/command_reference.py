#!/usr/bin/env python3
"""Print the reference of all commands of swarm-cli as Markdown. Like the man pages, it is made of what `--help` says.

MkDocs loads this file as a hook and puts the same text into the manual, so there is no copy to keep up to date.
"""

import html
import re
from collections.abc import Iterable

import click
from swarm_cli.main import cli
from swarm_cli.packaging.manual import commands

_MARKER = "<!-- generated commands -->"
_HELP_OPTION = "-h, --help"


class _Markdown(click.HelpFormatter):
    """Takes what a command writes for `--help`, and makes a section of the page of it."""

    def __init__(self, context: click.Context) -> None:
        super().__init__(width=1000)  # no summary is cut short
        self._context = context
        self._heading = ""

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:  # noqa: ARG002
        self.write(f"```\n{prog} {args}\n```\n\n")

    def write_heading(self, heading: str) -> None:
        self._heading = heading

    def write_paragraph(self) -> None:
        """Write nothing: each text ends its own paragraph."""

    def write_text(self, text: str) -> None:
        for paragraph in text.split("\n\n"):
            _, is_verbatim, lines = paragraph.rpartition("\b\n")
            self.write(f"```\n{lines}\n```\n\n" if is_verbatim else f"{_escaped(lines)}\n\n")

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 0, col_spacing: int = 0) -> None:  # noqa: ARG002
        lines = [f"| {self._term(term)} | {_escaped(meaning)} |\n" for term, meaning in rows if term != _HELP_OPTION]
        if lines:
            self.write(f"| {_escaped(self._heading)} | |\n|---|---|\n{''.join(lines)}\n")

    def _term(self, term: str) -> str:
        """Return an option as code, or a command of the group as a link to its section."""
        code = f"<code>{_escaped(term)}</code>"
        group = self._context.command
        if not isinstance(group, click.Group) or term not in group.list_commands(self._context):
            return code
        anchor = f"{self._context.command_path} {term}".replace(" ", "-")
        return f"[{code}](#{anchor})"


def _escaped(text: str) -> str:
    """Put a text on one line, with entities for the signs that Markdown would act on."""
    line = html.escape(" ".join(text.split()), quote=False)
    return re.sub(r"[|*_`\[\]\\]", lambda sign: f"&#{ord(sign[0])};", line)


def _section(context: click.Context) -> str:
    markdown = _Markdown(context)
    context.command.format_help(context, markdown)
    is_in_group = context.parent is not None and context.parent.parent is not None
    return f"{'###' if is_in_group else '##'} {context.command_path}\n\n{markdown.getvalue()}"


def reference() -> str:
    """Return a section for each command and each group of commands."""
    return "".join(map(_section, commands(click.Context(cli, info_name="swarm-cli", **cli.context_settings))))


def on_page_markdown(markdown: str, **_: object) -> str:
    """Put the reference in the place of its marker."""
    return markdown.replace(_MARKER, reference()) if _MARKER in markdown else markdown


if __name__ == "__main__":
    print(reference(), end="")
