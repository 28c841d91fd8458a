"""The command `swarm-manager`: `run` serves; the other commands work on the data of a manager that does not run.

The node's daemon runs those for `swarm-cli`. They read one protobuf request from stdin and write one response to
stdout, as node.proto has them, so an option is declared there and in `swarm-cli` alone.
"""

import argparse
import asyncio
import os
import sys
from typing import Any

from google.protobuf.message import DecodeError
from swarm_api import defaults
from swarm_api.daemon_settings import LOG_FORMATS, LOG_LEVELS
from swarm_api.node_pb2 import InitRequest, RecoverRequest, RejoinRequest, RestoreRequest

from swarm_manager.config import Settings, read_settings
from swarm_manager.errors import ManagerError, StartError

_DESCRIPTION = """\
One of the cluster's redundant managers. swarm-worker, the node's daemon, starts it and keeps it running; 'swarm-cli
init' and 'swarm-cli join' set everything up. To run it by hand on a node whose daemon is stopped:

  swarm-manager run     serve the API on port 2377 and Raft on port 2378

The other commands are for the daemon, which runs them for 'swarm-cli': each reads a request from stdin and writes the
response to stdout, both in protobuf.
"""
_OFFLINE_COMMANDS = {  # what each does, and the command of swarm-cli that it serves
    "init": ("make a new cluster with this machine as its first manager", "init"),
    "restore": ("make a cluster of this machine alone from a backup", "restore"),
    "recover": ("make this manager, whose cluster lost its quorum, its only one", "recover"),
    "reissue": ("make this manager a new certificate from its own data", "rejoin --from-own-data"),
}
_EXIT_FAILED = 1


def main(argv: list[str] | None = None) -> int:
    """Run the command line; the exit code is 0 when it did what was asked."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # failed handshakes of strangers do not belong into the log
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    flags = vars(_parser().parse_args(argv))
    command = flags.pop("command")
    try:
        settings = read_settings(flags)
        if command == "run":
            _run(settings)
        else:
            _run_offline(command, settings)
    except ManagerError as error:
        print(f"swarm-manager: {error}", file=sys.stderr)  # noqa: T201 - the command's own words
        return _EXIT_FAILED
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="swarm-manager", description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    run = commands.add_parser("run", help="serve until SIGTERM")
    offline = [
        commands.add_parser(name, help=f"{does}; for 'swarm-cli {caller}'")
        for name, (does, caller) in _OFFLINE_COMMANDS.items()
    ]
    for command in (run, *offline):
        command.add_argument(
            "--config",
            dest="config_file",
            metavar="FILE",
            help=f"TOML file (default {defaults.CONFIG_FILE}); flags win over it",
        )
        command.add_argument(
            "--state-dir", metavar="DIR", help=f"identity and Raft data (default {defaults.STATE_DIR})"
        )
        command.add_argument(
            "--run-dir", metavar="DIR", help=f"for manager.sock, which makes root an admin (default {defaults.RUN_DIR})"
        )
    run.add_argument("--listen-address", metavar="IP:PORT", help="where to listen (default: as given at init or join)")
    run.add_argument("--metrics-address", metavar="IP:PORT", help="address for Prometheus metrics (default: off)")
    run.add_argument(
        "--metrics-token-file", metavar="FILE", help="token that readers must send; required except on 127.0.0.1"
    )
    run.add_argument("--log-level", choices=LOG_LEVELS, help="minimum log level (default: info)")
    run.add_argument("--log-format", choices=LOG_FORMATS, help="auto: console on a terminal, else JSON (default)")
    return parser


def _run_offline(command: str, settings: Settings) -> None:
    """Answer the request on stdin."""
    if sys.stdin.isatty():
        raise StartError(f"only the node's daemon runs '{command}': use 'swarm-cli {_OFFLINE_COMMANDS[command][1]}'")
    from swarm_manager.offline.init import init
    from swarm_manager.offline.recover import recover
    from swarm_manager.offline.reissue import reissue
    from swarm_manager.offline.restore import restore

    handlers: dict[str, tuple[Any, Any]] = {
        "init": (InitRequest, init),
        "restore": (RestoreRequest, restore),
        "recover": (RecoverRequest, recover),
        "reissue": (RejoinRequest, reissue),
    }
    request_type, handle = handlers[command]
    try:
        request = request_type.FromString(sys.stdin.buffer.read())
    except DecodeError as error:
        raise StartError(f"stdin does not hold a {request_type.__name__}: {error}") from error
    sys.stdout.buffer.write(handle(settings, request).SerializeToString())


def _run(settings: Settings) -> None:
    """Serve until a signal stops it."""
    from swarm_api.runtime import logs

    from swarm_manager.store.gc_tuning import excluded_from_gc

    with excluded_from_gc():
        from swarm_manager.server import Manager

    logs.configure(settings.log_level, settings.log_format)

    async def serve() -> None:
        await Manager(settings).run()

    try:
        asyncio.run(serve())
    except ExceptionGroup as group:
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise StartError(f"the manager stops: {first}") from group


if __name__ == "__main__":
    sys.exit(main())
