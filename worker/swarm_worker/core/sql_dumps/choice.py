"""Decides which database of a dump is handed out, and gives its text."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from io import BufferedReader
from typing import IO, NamedTuple

from swarm_api.spec._server_dumps import MYSQL_START, POSTGRES_START

from swarm_worker.core.sql_dumps import mysql, postgres
from swarm_worker.core.sql_dumps.pieces import Piece

Format = Callable[[IO[bytes]], Iterator[Piece]]

_FORMATS: dict[bytes, Format] = {POSTGRES_START: postgres.pieces, MYSQL_START: mysql.pieces}
_MAX_NAMED = 10


class ChoiceError(Exception):
    """No database can be handed out; the text is a sentence for the user."""


class Choice(NamedTuple):
    """One database of a dump."""

    pieces: Format
    database: bytes
    size_bytes: int  #: of its text

    def text(self, dump: IO[bytes]) -> Iterator[bytes]:
        """Yield the SQL, from another reading of the same dump."""
        return (piece.text for piece in self.pieces(dump) if piece.database in (None, self.database))


class Contents(NamedTuple):
    """The databases of a server's dump."""

    pieces: Format
    sizes: Counter[bytes | None]  #: of their texts; None stands for what each needs
    with_tables: set[bytes]

    @property
    def databases(self) -> set[bytes]:
        """Their names."""
        return {name for name in self.sizes if name is not None}


def contents_of(dump: BufferedReader) -> Contents | None:
    """Read the dump of a whole server to its end; return None for another format."""
    beginning = dump.peek()
    pieces = next((found for start, found in _FORMATS.items() if beginning.startswith(start)), None)
    if pieces is None:
        return None
    contents = Contents(pieces, Counter(), set())
    for database, text, is_table in pieces(dump):
        contents.sizes[database] += len(text)
        if is_table and database is not None:
            contents.with_tables.add(database)
    return contents


def choose(dump: BufferedReader, named: bytes) -> Choice | None:
    """Return the named database, or else the only one with tables; None for another format. Raises ChoiceError."""
    contents = contents_of(dump)
    if contents is None:
        if named:
            raise ChoiceError("This backup is no dump of a whole PostgreSQL or MySQL server; leave out --database.")
        return None
    chosen = _chosen(named, contents.databases, contents.with_tables)
    return Choice(contents.pieces, chosen, contents.sizes[chosen] + contents.sizes[None])


def _chosen(named: bytes, databases: set[bytes], with_tables: set[bytes]) -> bytes:
    if named in databases:
        return named
    if len(with_tables) == 1 and not named:
        return next(iter(with_tables))
    if not databases:
        raise ChoiceError("The dump has no database; --raw gives what is stored.")
    if named:
        raise ChoiceError(f"The dump has no database {_shown([named])}; name one of {_shown(databases)}.")
    problem = f"tables in {_shown(with_tables)}" if with_tables else f"no tables in {_shown(databases)}"
    raise ChoiceError(f"The dump has {problem}; name one database with --database, or get the whole server with --raw.")


def _shown(names: Iterable[bytes]) -> str:
    shown = [repr(name[:100].decode(errors="replace")) for name in sorted(names)]
    rest = f" and {len(shown) - _MAX_NAMED} more" if len(shown) > _MAX_NAMED else ""
    return ", ".join(shown[:_MAX_NAMED]) + rest
