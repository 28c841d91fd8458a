"""Man pages: one for each command of swarm-cli and for each daemon, made of what `--help` says."""

import gzip
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import click

from swarm_cli.packaging.programs import run_python

#: The summary of each, and code that prints its help without importing what only Linux has.
_DAEMONS = {
    "swarm-worker": ("the daemon of a Raftswarm node", "from swarm_worker.config import parse; parse(['--help'])"),
    "swarm-manager": ("a manager of a Raftswarm cluster", "from swarm_manager.main import main; main(['--help'])"),
}


class _Roff(click.HelpFormatter):
    """Takes what a command writes for `--help`, and makes the sections of a man page of it."""

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self.write(f".SH SYNOPSIS\n.B {_escaped(prog)}\n{_escaped(args)}\n.SH DESCRIPTION\n")

    def write_heading(self, heading: str) -> None:
        self.write(f".SH {_escaped(heading.upper())}\n")

    def write_paragraph(self) -> None:
        """Nothing: each text begins its own."""

    def write_text(self, text: str) -> None:
        for paragraph in text.split("\n\n"):
            _, is_verbatim, lines = paragraph.rpartition("\b\n")
            self.write(f".PP\n{_verbatim(lines) if is_verbatim else _escaped(lines)}\n")

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 0, col_spacing: int = 0) -> None:
        for term, meaning in rows:
            breakable = _escaped(term).replace("|", "|\\:")  # a list of choices may be longer than a line
            self.write(f".TP\n\\fB{breakable}\\fR\n{_escaped(meaning)}\n")


def write_all(cli: click.Command, folder: Path, version: str) -> None:
    """Write all pages, compressed, into `man1` and `man8` below this folder."""
    for context in commands(click.Context(cli, info_name="swarm-cli", **cli.context_settings)):
        roff = _Roff(width=1000)  # no summary is cut short
        context.command.format_help(context, roff)
        related = f"{_name(context.parent)} (1)" if context.parent else "swarm-worker (8)"
        body = f"{roff.getvalue()}.SH SEE ALSO\n.BR {_escaped(related)}"
        _write(folder, _name(context), 1, context.command.get_short_help_str(1000), body, version)
    for program, (summary, print_help) in _DAEMONS.items():
        said = run_python("-c", print_help)
        _write(folder, program, 8, summary, f".SH DESCRIPTION\n{_verbatim(said)}", version)


def commands(context: click.Context) -> Iterator[click.Context]:
    """Yield this command, and all below it that the help lists."""
    yield context
    if isinstance(group := context.command, click.Group):
        for name in group.list_commands(context):
            if (command := group.get_command(context, name)) and not command.hidden:
                yield from commands(click.Context(command, context, name))


def _name(context: click.Context) -> str:
    return f"{_name(context.parent)}-{context.info_name}" if context.parent else str(context.info_name)


def _write(folder: Path, name: str, section: int, summary: str, body: str, version: str) -> None:
    head = f'.TH {name.upper()} {section} "" "Raftswarm {version}"\n.nh\n.ad l'
    page = f"{head}\n.SH NAME\n{_escaped(name)} \\- {_escaped(summary)}\n{body}\n"
    file = folder / f"man{section}" / f"{name}.{section}.gz"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(gzip.compress(page.encode(), mtime=0))


def _verbatim(text: str) -> str:
    return f".nf\n{_escaped(text)}\n.fi"


def _escaped(text: str) -> str:
    """So that roff prints it as it is, and a command can be copied from the page."""
    plain = text.translate(str.maketrans({"\\": "\\e", "-": "\\-", "'": "\\(aq", "`": "\\(ga", "~": "\\(ti", "\b": ""}))
    return re.sub(r"(?m)^\.", r"\\&.", plain)
