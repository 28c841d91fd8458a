"""`cluster simulate`: real managers on loopback, whose nodes run no containers."""

import contextlib
import json
import os
import signal
import sys
from collections.abc import Iterator

import click

from swarm_cli.errors import CliError
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


@click.command()
@click.option(
    "--format",
    "-o",
    "output",
    type=click.Choice(["table", "json"]),
    default="table",
    help="With json, print one line when the cluster is ready, and one for each order.",
)
def simulate(output: str) -> None:
    """Run real managers with simulated nodes, for trials and tests.

    Starts three managers (n1 to n3) and a worker (n4) on loopback, without root or Docker, and prints a token for
    SWARM_TOKEN. Raft, the scheduler, gRPC and the web page are real, but no container runs. The cluster is removed when
    this command or its input ends. Each line of input is an order; NODE may be 'leader':

    \b
        kill NODE            as a loss of power
        kill-manager NODE    only its manager, with SIGKILL
        start NODE           start again what was killed
    """
    from swarm_api.client.access import CONTEXT_VARIABLE, MANAGERS_VARIABLE
    from swarm_api.client.errors import ClientError
    from swarm_api.text._simulation import SIMULATED_NOTICE

    from swarm_cli.local.simulation import ORDERS, simulation

    is_json = "json" in (output, current().format)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # a script's background job ignores the first
        signal.signal(number, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt), simulation() as cluster:
        for variable in filter(os.environ.get, (CONTEXT_VARIABLE, MANAGERS_VARIABLE)):
            warn(f"{variable} is set, and outranks the token; unset it, or commands will go to another cluster.")
        if is_json:
            echo(json.dumps({"token": cluster.token, "managers": cluster.managers, "web": cluster.login_link}))
        else:
            echo(f"{SIMULATED_NOTICE} In another terminal:\n\nexport SWARM_TOKEN={cluster.token}\n")
            echo(f"This link opens its web page, once:\n\n{cluster.login_link}\n")
            echo(f"Here you can type {ORDERS}. Ctrl-C removes the cluster.")
        sys.stdout.flush()
        for order in filter(str.strip, _input_lines()):
            try:
                answer = {"node": cluster.obey(order)}
            except (CliError, ClientError) as error:
                answer = {"error": str(error)}
            echo(json.dumps(answer) if is_json else answer.get("error") or f"Done: {answer['node']}")
            sys.stdout.flush()


def _input_lines() -> Iterator[str]:
    """Yield the lines of standard input. A job in the background has none, and waits for a signal."""
    signal.signal(signal.SIGTTIN, signal.SIG_IGN)
    with contextlib.suppress(OSError):
        if sys.stdin is not None and not os.path.samestat(os.fstat(sys.stdin.fileno()), os.stat(os.devnull)):  # noqa: PTH116 - no path is at hand
            yield from (line.decode(errors="replace") for line in sys.stdin.buffer)
            return
    signal.pause()
