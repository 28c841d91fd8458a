"""A failed task is quoted with its error, whatever its runtime prints after that."""

import pytest
from swarm_worker.core.telling_line import telling_line
from swarm_worker.engine import parse

FRAMES = "    at Parser.parseErrorMessage (/app/error.js:1:2)\n" * 12


@pytest.mark.parametrize(
    ("before", "message", "after"),
    [
        ("throw error\n^\n", "TypeError: x is undefined", f"{FRAMES}\nNode.js v18.20.4"),
        ("", 'error: column "a" does not exist', f"{FRAMES}  severity: 'ERROR'\n}}\nNode.js v20.1.0\nnpm error code 1"),
        ("Exception in thread main\n", "Caused by: java.io.IOException: full", "\tat A.b(A.java:1)\n\t... 3 more"),
        ("", "panic: no config", "\ngoroutine 1 [running]:\nmain.main()\n\t/app/main.go:5 +0x18"),
        ("", "panic: no query log", "\ngoroutine 1 [running]:\nmain.main()\n\texample.org/cmd/main.go:597 +0x18"),
        ("", "Error: no password is specified.", "       You must specify POSTGRES_PASSWORD."),
        ("BOOT FAILED\n", "Error during startup: no_cookie", "Crash dump is being written to: erl_crash.dump...done"),
        ("", "PHP Fatal error:  Uncaught Exception: no key", "Stack trace:\n#0 {main}"),
        ("Traceback (most recent call last):\n", "KeyError: 'URL'", ""),
        ("", "psycopg2.OperationalError: connection refused", "\tIs the server running on that host?"),
        ("", 'psycopg2.errors.UndefinedColumn: column "a" does not exist', "LINE 1: select a\n               ^"),
        ("", "psql:up.sql:3: ERROR:  cannot drop table a", "DETAIL:  view b depends on it\nHINT:  Use CASCADE."),
        ("error: retrying\n", "set POSTGRES_PASSWORD", ""),
        ("bye\n", "Node.js v18.20.4", ""),
        ("", "", ""),
    ],
)
def test_the_message_is_among_the_few_stored_lines_and_is_quoted(before, message, after):
    stored = parse.last_lines(f"{before}{message}\n{after}\n".encode()).split("\n")
    assert len(stored) <= parse.LAST_LINES
    assert telling_line(stored) == message
