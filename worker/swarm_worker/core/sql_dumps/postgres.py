"""Sorts the text of pg_dumpall by database, and leaves out what reaches beyond the open one.

A function or a comment may hold a line of another dump, so a line counts only outside quotes and rows.
"""

import re
from collections.abc import Iterator
from typing import IO

from swarm_worker.core.sql_dumps.pieces import ROW_PART_BYTES, Piece

_QUOTE = re.compile(rb"""['"]|\$\w*\$""")
_CONNECT = re.compile(rb"\\connect (?P<is_complex>-reuse-previous=on )?(?P<name>.*)\n")
_END_OF_DATABASE = re.compile(rb'-- (Database ".*" dump|PostgreSQL database cluster dump complete)\n')
_TABLE = re.compile(rb"CREATE (UNLOGGED |FOREIGN )?TABLE ")
_END_OF_ROWS = b"\\.\n"
# A subscription shares its slot with the original, so dropping the copy would end the original's replication.
_BEYOND_DATABASE = re.compile(
    rb"""(CREATE|ALTER|DROP|COMMENT\ ON)\ (DATABASE|SUBSCRIPTION)\s
    | (GRANT|REVOKE)\ [A-Z, ]+\ ON\ DATABASE\s
    | SECURITY\ LABEL\ FOR\ \S+\ ON\ (DATABASE|SUBSCRIPTION)\s
    | ALTER\ ROLE\s
    | UPDATE\ pg_catalog\.pg_database\s
    | \\encoding\s""",
    re.VERBOSE,
)


def pieces(dump: IO[bytes]) -> Iterator[Piece]:
    """Yield the text of each database. Roles and tablespaces belong to none."""
    database = None
    while line := _line_with_quotes(dump):
        if connect := _CONNECT.fullmatch(line):
            database = _name(connect)
        elif _END_OF_DATABASE.fullmatch(line):
            database = None
        elif database is not None and not _BEYOND_DATABASE.match(line):
            yield Piece(database, line, is_table=bool(_TABLE.match(line)))
            if line.startswith(b"COPY ") and line.endswith(b" FROM stdin;\n"):
                yield from _rows(dump, database)


def _line_with_quotes(dump: IO[bytes]) -> bytes:
    """Return the next line, with the further ones over which its quotes go on."""
    lines = [dump.readline()]
    if lines[0].startswith((b"--", b"\\")):
        return lines[0]
    quote = _open_quote(lines[0], b"")
    while quote and lines[-1]:
        lines.append(dump.readline())
        quote = _open_quote(lines[-1], quote)
    return b"".join(lines)


def _open_quote(line: bytes, quote: bytes) -> bytes:
    """Return the quote that is open after the line. pg_dump doubles a quote inside, which closes it and opens it."""
    position = 0
    while True:
        if quote:
            end = line.find(quote, position)
            if end < 0:
                return quote
            position = end + len(quote)
        opening = _QUOTE.search(line, position)
        if opening is None:
            return b""
        quote, position = opening[0], opening.end()


def _rows(dump: IO[bytes], database: bytes) -> Iterator[Piece]:
    begins_line = True
    while text := dump.readline(ROW_PART_BYTES):
        yield Piece(database, text)
        if begins_line and text == _END_OF_ROWS:
            return
        begins_line = text.endswith(b"\n")


def _name(connect: re.Match[bytes]) -> bytes:
    """A name with other signs than letters is written as a connection string."""
    name = connect["name"]
    if name.startswith(b'"'):
        name = name[1:-1].replace(b'""', b'"')
    if not connect["is_complex"]:
        return name
    name = name.removeprefix(b"dbname=")
    return re.sub(rb"\\(.)", rb"\1", name[1:-1]) if name.startswith(b"'") else name
