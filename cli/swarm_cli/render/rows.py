"""The rows of a table in other forms: names only, or as a template says."""

from swarm_cli.render.output import echo
from swarm_cli.render.template import print_with, scope_of
from swarm_cli.render.text import Cell, Table, cell_text

_MARKS = (" *", " \\_ ")  # of this machine's node, of the current context, of a task that was replaced


def print_names(table: Table) -> None:
    """Print for each row what commands take: the whole id where the first column is an id, else its name."""
    for row, source in zip(table.rows, table.sources, strict=True):
        whole_id = getattr(source, "id", "") if table.columns[0].title == "ID" else ""
        echo(whole_id or _plain(row[0]))


def print_rows(table: Table, template: str) -> None:
    """Print a line for each row, from its columns and the object that it shows."""
    titles = [column.title for column in table.columns]
    scopes = []
    for row, source in zip(table.rows, table.sources, strict=True):
        cells = dict(zip(titles, (_plain(cell) for cell in row), strict=True))
        if whole_id := getattr(source, "id", ""):
            cells["ID"] = whole_id
        scopes.append(scope_of(source, cells))
    print_with(template, scopes)


def _plain(cell: str | Cell) -> str:
    text = cell_text(cell.for_scripts if isinstance(cell, Cell) and cell.for_scripts else cell)
    for mark in _MARKS:
        text = text.removeprefix(mark).removesuffix(mark)
    return text
