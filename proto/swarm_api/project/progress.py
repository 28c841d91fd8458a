"""What a build or a deploy says while it runs."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class Event:
    """A `step` or a `warning` is one line. `output` is what a build wrote, with its own line breaks."""

    kind: Literal["step", "output", "warning"]
    text: str

    def __str__(self) -> str:
        return f"Warning: {self.text}" if self.kind == "warning" else self.text.removesuffix("\n")


#: Is called on the caller's thread; `print` will do.
Progress = Callable[[Event], object]


def ignore(_: Event) -> None:
    """Show no progress."""
