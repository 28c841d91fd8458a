"""A list of which only the visible rows are rendered, however long it is."""

from collections.abc import Callable, Sequence
from typing import Any, ClassVar

from rich.console import Group
from rich.text import Text
from textual import events
from textual.binding import Binding, BindingType
from textual.widget import Widget

from swarm_cli.render.text import Table, cut_table, fitting, not_shown
from swarm_cli.screen.lists import id_of


class Rows(Widget, can_focus=True):
    """Rows, one of which is selected; the selection stays with its object when the rows change."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "move(-1)", show=False),
        Binding("down,j", "move(1)", show=False),
        Binding("pageup", "move_pages(-1)", show=False),
        Binding("pagedown,space", "move_pages(1)", show=False),
        Binding("home,g", "move(-1000000)", show=False),
        Binding("end,G", "move(1000000)", show=False),
    ]

    def __init__(self) -> None:
        super().__init__()
        self._rows: Sequence[Any] = ()
        self._table: Callable[[Sequence[Any]], Table] = lambda _: Table(())
        self._nothing = ""
        self._index = 0
        self._top = 0

    @property
    def selected(self) -> Any:
        """The selected row; None when there is none."""
        return self._rows[self._index] if self._rows else None

    def show(self, rows: Sequence[Any], table: Callable[[Sequence[Any]], Table], nothing: str) -> None:
        """Show these rows, or the text `nothing`; `table` renders a part of them."""
        before = None if self.selected is None else id_of(self.selected)
        self._rows, self._table, self._nothing = rows, table, nothing
        same = next((index for index, row in enumerate(rows) if id_of(row) == before), self._index)
        self._index = max(min(same, len(rows) - 1), 0)
        self.refresh()

    def select_first(self) -> None:
        """Forget the selection."""
        self._rows, self._index, self._top = (), 0, 0

    def action_move(self, steps: int) -> None:
        self._index = max(min(self._index + steps, len(self._rows) - 1), 0)
        self.refresh()

    def action_move_pages(self, pages: int) -> None:
        self.action_move(pages * self._height)

    def on_click(self, event: events.Click) -> None:
        """Select the row."""
        if 0 < event.y <= self._height and self._top + event.y <= len(self._rows):
            self._index = self._top + event.y - 1
            self.refresh()

    def on_mouse_scroll_down(self) -> None:
        self.action_move(3)

    def on_mouse_scroll_up(self) -> None:
        self.action_move(-3)

    @property
    def _height(self) -> int:
        """How many rows fit between the titles and the line that names hidden columns."""
        return max(self.size.height - 2, 1)

    def render(self) -> Group | Text:
        if not self._rows:
            return Text(self._nothing, style="dim")
        self._top = max(min(self._top, self._index, len(self._rows) - self._height), self._index - self._height + 1, 0)
        visible = self._rows[self._top : self._top + self._height]
        table, width = self._table(visible), self.size.width
        shown = fitting(table, width)
        grid = cut_table(shown, width)
        grid.rows[self._index - self._top].style = "reverse"
        note = not_shown(table, shown, "a wider terminal")
        return Group(grid, Text(note, style="dim", no_wrap=True, overflow="ellipsis"))
