"""Sorts the dump of `x-backup: mysql` by database, and leaves out what reaches beyond the open one.

Rows and tables have their line ends escaped. Only triggers, routines and events have free text, and those stand between
two DELIMITER lines.
"""

import re
from collections.abc import Iterator
from typing import IO

from swarm_api.spec._server_dumps import MYSQL_START

from swarm_worker.core.sql_dumps.pieces import ROW_PART_BYTES, Piece

_QUOTED = rb"`(?:[^`]|``)*+`"
_USE = re.compile(rb"USE (" + _QUOTED + rb");\n")
_FOOTER = b"/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;\n"
_OF_OTHER_DATABASE = (b"CREATE DATABASE ", b"ALTER DATABASE ", b"-- Current Database: ", b"-- Host: ")
_ROWS = (b"INSERT INTO ", b"(")

_CHARACTER_SET = re.compile(rb"^ALTER DATABASE " + _QUOTED + rb" CHARACTER SET \w+ COLLATE \w+ ;;?\n", re.MULTILINE)
_TRIGGER_HEAD = re.compile(rb"(?<=/\*!50003 )TRIGGER\s.*?\sFOR\s+EACH\s+ROW\b", re.IGNORECASE | re.DOTALL)
_NAME = re.compile(rb"(?:" + _QUOTED + rb"|[\w$\x80-\xff]++)(?P<dot>\s*\.)?")
_ENABLED_EVENT = re.compile(rb"^(/\*!50106 CREATE\*/ .*? ON COMPLETION (?:NOT )?PRESERVE) ENABLE ", re.MULTILINE)


def pieces(dump: IO[bytes]) -> Iterator[Piece]:
    """Yield the text of each database, and the settings of the session around them. Accounts belong to none."""
    database, quoted = None, b""
    while line := dump.readline(ROW_PART_BYTES):
        if line.startswith(_ROWS):
            yield from (Piece(database, text) for text in _whole_line(line, dump))
        elif line == b"USE mysql;\n":
            _skip_accounts(dump)
        elif use := _USE.fullmatch(line):
            quoted = use[1]
            database = quoted[1:-1].replace(b"``", b"`")
        elif line == b"DELIMITER ;;\n":
            yield Piece(database, line + _confined(_programs(dump)))
        elif line == _FOOTER:
            database = None
            yield Piece(None, line)
        elif line != MYSQL_START and not line.startswith(_OF_OTHER_DATABASE):
            # MariaDB writes the sequence of a column's default with its database.
            text = line.replace(b"nextval(" + quoted + b".", b"nextval(")
            yield Piece(database, text, is_table=line.startswith(b"CREATE TABLE "))


def _whole_line(first: bytes, dump: IO[bytes]) -> Iterator[bytes]:
    text = first
    while text:
        yield text
        text = b"" if text.endswith(b"\n") else dump.readline(ROW_PART_BYTES)


def _skip_accounts(dump: IO[bytes]) -> None:
    while dump.readline() not in (b"FLUSH PRIVILEGES;\n", b""):
        pass


def _programs(dump: IO[bytes]) -> bytes:
    """Return the text up to the end of the other delimiter."""
    lines = [dump.readline()]
    while lines[-1] not in (b"DELIMITER ;\n", b""):
        lines.append(dump.readline())
    return b"".join(lines)


def _confined(programs: bytes) -> bytes:
    """A trigger is dumped as it was typed, perhaps with its database. An event would run unasked, and may name one."""
    programs = _CHARACTER_SET.sub(b"", programs)
    if programs.startswith(b"/*!50003 CREATE*/"):
        return _TRIGGER_HEAD.sub(_without_databases, programs, count=1)
    return _ENABLED_EVENT.sub(rb"\1 DISABLE ", programs)


def _without_databases(head: re.Match[bytes]) -> bytes:
    return _NAME.sub(lambda name: b"" if name["dot"] else name[0], head[0])
