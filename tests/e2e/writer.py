"""A client that writes without end, for tests of what clients must not notice.

Run in a host: `python writer.py FILE NAME CONTEXT [MANAGER...]`, with `-` for no context. Each write makes a config and
removes it; FILE gets `ok` or the error's sentence, one line a write. Ends when FILE.stop exists. What `swarm_api`
retries by itself shows nowhere: that is its promise.
"""

import argparse
import itertools
import time
from pathlib import Path

from swarm_api.client.channel import CALL_BUDGET_S
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.specs_pb2 import ConfigSpec

INTERVAL_S = 0.02  # leaves the machine time for what is tested


def main() -> None:
    """Write until told to stop."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--read", action="store_true", help="read each config back")
    parser.add_argument("--budget", type=float, default=CALL_BUDGET_S, help="seconds for each request")
    options, (file, name, context, *managers) = parser.parse_known_args()
    stop = Path(f"{file}.stop")
    with (
        Path(file).open("w", buffering=1) as out,
        Client.connect(managers, context=None if context == "-" else context, budget_s=options.budget) as client,
    ):
        for number in itertools.count():
            if stop.exists():
                return
            print(write(client, f"{name}-{number}", read=options.read), file=out)
            time.sleep(INTERVAL_S)


def write(client: Client, name: str, *, read: bool) -> str:
    """One write there and back."""
    spec = ConfigSpec(data=name.encode())
    spec.annotations.name = name
    try:
        created = client.configs.create(spec)
        if read and client.configs.get(name).spec != spec:
            return f"{name} is not read as it was written"
        client.configs.remove(created.id)
    except ClientError as error:
        return f"{type(error).__name__}: {error}"
    return "ok"


if __name__ == "__main__":
    main()
