"""Tables: fitted to the terminal (with rich), or plain and untruncated when piped."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from swarm_cli.render.output import echo, one_line

if TYPE_CHECKING:
    from rich.table import Table as RichTable

_GAP = "   "
_WRAPPED_WIDTH = 24  # minimum width of a column that may wrap, as long as others can be hidden
_WRAPPED_TIGHTLY = 16  # then, before anything is cut


@dataclass(frozen=True, slots=True)
class Column:
    """A column.  On a narrow terminal, `may_wrap` columns wrap, then columns with a `rank` are hidden.

    The highest rank is hidden first, rank 0 never.  Piped output has all columns.
    """

    title: str
    may_wrap: bool = False
    right: bool = False
    rank: int = 0


@dataclass(frozen=True, slots=True)
class Cell:
    """A text with a style for terminals: `green`, `yellow`, `red` or `dim`."""

    text: str
    style: str = ""
    for_scripts: str = ""  #: what `--quiet` and templates print instead


@dataclass(slots=True)
class Table:
    """Columns and rows.  `sources` are the objects that the rows show, where a template or `--quiet` may need them."""

    columns: Sequence[Column]
    rows: list[Sequence[str | Cell]] = field(default_factory=list)
    has_header: bool = True
    sources: list[Any] = field(default_factory=list)

    def add(self, *cells: str | Cell, of: Any = None) -> None:
        """Append a row, which shows the object `of`."""
        self.rows.append(cells)
        self.sources.append(of)


def print_table(table: Table, *, wide: bool = False) -> None:
    """Print to standard output.

    On a terminal that is too narrow, some columns are hidden, and a last line names them; with `wide`, lines wrap.
    """
    if sys.stdout.isatty():
        from rich.console import Console

        console = Console(highlight=False)
        if wide:
            console = Console(highlight=False, width=max(console.width, _full_width(table)))
        shown = fitting(table, console.width)
        console.print(rich_table(shown, console.width))
        if note := not_shown(table, shown):
            echo(note, color="bright_black")
        return
    for line in plain_lines(table):
        echo(line)


def _full_width(table: Table) -> int:
    """How wide the table is when nothing is cut or wrapped."""
    return max(map(len, plain_lines(table)), default=0)


def not_shown(table: Table, shown: Table, remedy: str = "--wide") -> str:
    """A sentence that names the table's columns that have contents and that `shown` lacks; empty if there are none."""
    hidden = [
        column.title
        for index, column in enumerate(table.columns)
        if column not in shown.columns and any(cell_text(row[index]) for row in table.rows)
    ]
    return f"Not shown: {', '.join(hidden)}; {remedy} shows all columns." if hidden else ""


def plain_lines(table: Table) -> list[str]:
    """The table as aligned lines, without truncation."""
    texts = [[cell_text(cell) for cell in row] for row in table.rows]
    if table.has_header:
        texts.insert(0, [column.title for column in table.columns])
    aligned = []
    for index, column in enumerate(table.columns):
        cells = [row[index] for row in texts]
        width = max(map(len, cells), default=0)
        aligned.append([cell.rjust(width) if column.right else cell.ljust(width) for cell in cells])
    return [_GAP.join(row).rstrip() for row in zip(*aligned, strict=True)]


def cell_text(cell: str | Cell) -> str:
    """What a cell says, on one line, with nothing that could control a terminal."""
    return one_line(cell if isinstance(cell, str) else cell.text)


def fitting(table: Table, width: int) -> Table:
    """The table with the columns that fit into `width` characters, and without empty columns that have a rank."""
    needs = [_need(table, index) for index in range(len(table.columns))]
    kept = [i for i, column in enumerate(table.columns) if not column.rank or any(cell_text(r[i]) for r in table.rows)]
    while sum(needs[i] + 2 for i in kept) - 2 > width:
        dispensable = max(kept, key=lambda i: table.columns[i].rank)
        if not table.columns[dispensable].rank:
            break
        kept.remove(dispensable)
    return _with_columns(table, kept)


def without(table: Table, *titles: str) -> Table:
    """The table without the columns that have these titles."""
    return _with_columns(table, [i for i, column in enumerate(table.columns) if column.title not in titles])


def _with_columns(table: Table, kept: Sequence[int]) -> Table:
    rows: list[Sequence[str | Cell]] = [[row[i] for i in kept] for row in table.rows]
    return Table([table.columns[i] for i in kept], rows, table.has_header)


def cut_table(table: Table, width: int) -> "RichTable":
    """Like `rich_table`, with each row on one line: long cells are cut."""
    return rich_table(replace(table, columns=[replace(column, may_wrap=False) for column in table.columns]), width)


def _need(table: Table, index: int) -> int:
    """The minimum width of a column."""
    column = table.columns[index]
    longest = max((len(cell_text(row[index])) for row in table.rows), default=0)
    return max(min(longest, _WRAPPED_WIDTH) if column.may_wrap else longest, len(column.title))


def _longest_allowed(needs: Sequence[int], width: int) -> int:
    """How wide a column may be so that all fit: long names are cut, not the short columns."""
    left = width - 2 * (len(needs) - 1)
    for index, need in enumerate(sorted(needs)):
        share = left // (len(needs) - index)
        if need > share:
            return max(share, 1)
        left -= need
    return width


def rich_table(table: Table, width: int) -> "RichTable":
    """The table as a rich renderable for a terminal of `width` characters."""
    from rich.table import Table as RichTable
    from rich.text import Text

    grid = RichTable(box=None, padding=(0, 2, 0, 0), header_style="bold", show_header=table.has_header, pad_edge=False)
    needs = (min(_need(table, i), _WRAPPED_TIGHTLY if one.may_wrap else width) for i, one in enumerate(table.columns))
    longest = _longest_allowed(list(needs), width)
    for column in table.columns:
        grid.add_column(
            column.title,
            no_wrap=not column.may_wrap,
            overflow="fold" if column.may_wrap else "ellipsis",
            justify="right" if column.right else "left",
            min_width=min(len(column.title), 8),
            max_width=None if column.may_wrap else longest,
        )
    for row in table.rows:
        grid.add_row(*(Text(cell_text(cell), style=cell.style if isinstance(cell, Cell) else "") for cell in row))
    return grid
