"""Refresh the table of durations from the last recorded run of `scripts/test rest`.

The table is committed, so that a new machine also starts the longest files first.
"""

import argparse
import json
import math
import sys
from pathlib import Path

from testbed.layout import CHECKOUT
from tests.suite import records

TABLE = Path(__file__).with_name("durations.json")


def read() -> dict[str, int]:
    """Return the seconds that each file takes in `scripts/test rest`."""
    return dict(json.loads(TABLE.read_text()))


def main() -> None:
    argparse.ArgumentParser(prog="python -m tests.suite.durations", description=__doc__).parse_args()
    log = records.latest_log()
    if log is None:
        sys.exit("durations: no run is recorded on this machine: run scripts/test rest first")
    # A failure may end a file early, or only after a timeout.
    measured = {record.file: math.ceil(record.seconds) for record in records.read(log) if not record.has_failed}
    table = {file: seconds for file, seconds in (read() | measured).items() if (CHECKOUT / file).exists()}
    TABLE.write_text(json.dumps(table, indent=0, sort_keys=True) + "\n")
    sys.stdout.write(f"{len(table.keys() & measured)} of the {len(table)} durations in {TABLE} are from {log}.\n")


if __name__ == "__main__":
    main()
