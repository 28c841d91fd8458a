"""What the readers of both formats yield."""

from typing import NamedTuple

#: A row may have a gigabyte, so its line is read in parts of this size.
ROW_PART_BYTES = 1024 * 1024


class Piece(NamedTuple):
    """Some text of a dump that is handed out."""

    database: bytes | None  #: None: each database needs it
    text: bytes
    is_table: bool = False  #: it begins the statement that creates one
