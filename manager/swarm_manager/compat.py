"""The offline commands of `swarm-manager` as release 0.1 has them: flags in place of a request, and JSON as answer."""

import argparse
import json
import os
from datetime import UTC, datetime, timedelta
from typing import Any

from swarm_api.defaults import NODES_DUE_AFTER_S
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import NodeAvailability

from swarm_manager.errors import StartError

_PREFIX = "request."  # keeps these flags apart from the daemon's settings
_Flags = dict[str, dict[str, Any]]
_OF_NEW_NODE: _Flags = {
    "--advertise-address": {},
    "--listen-address": {},
    "--availability": {"choices": ("active", "pause", "drain")},
}
_FLAGS: dict[str, _Flags] = {
    "init": {
        **_OF_NEW_NODE,
        "--name": {},
        "--address-pool": {"action": "append"},
        "--subnet-prefix-length": {"type": int},
        "--vxlan-port": {"type": int},
        "--autolock": {"action": "store_true"},
    },
    "restore": {
        **_OF_NEW_NODE,
        "--backup": {},
        "--passphrase-fd": {"type": int},
        "--nodes-due-after-s": {"type": float},
    },
    "recover": {"--unlock-key-fd": {"type": int}},
    "reissue": {"--unlock-key-fd": {"type": int}},
}
_REQUIRED = {"init": ("advertise_address",), "restore": ("advertise_address", "backup")}


def add_flags(command: str, parser: argparse.ArgumentParser) -> None:
    """Add the command's flags of 0.1, hidden from its help."""
    for flag, options in _FLAGS[command].items():
        dest = _PREFIX + flag[2:].replace("-", "_")
        parser.add_argument(flag, dest=dest, default=argparse.SUPPRESS, help=argparse.SUPPRESS, **options)


def take_flags(parsed: dict[str, Any]) -> dict[str, Any]:
    """Remove those of the flags that were given from the parsed command line, and return them."""
    return {key.removeprefix(_PREFIX): parsed.pop(key) for key in list(parsed) if key.startswith(_PREFIX)}


def request_from(command: str, request_type: Any, given: dict[str, Any]) -> Any:
    """The request that the flags stand for; StartError when one is missing or unusable."""
    for name in _REQUIRED.get(command, ()):
        if name not in given:
            raise StartError(f"'{command}' needs --{name.replace('_', '-')}")
    fields = dict(given)
    try:
        if "availability" in fields:
            fields["availability"] = from_label(NodeAvailability, fields["availability"])
        if "address_pool" in fields:
            fields["address_pools"] = fields.pop("address_pool")
        if "unlock_key_fd" in fields:
            fields["unlock_key"] = _read(fields.pop("unlock_key_fd")).decode(errors="replace").strip()
        if command == "restore":
            fields["path"] = fields.pop("backup")
            fields["passphrase"] = _read(fields.pop("passphrase_fd", 0))
            fields["nodes_due_after"] = timedelta(seconds=fields.pop("nodes_due_after_s", NODES_DUE_AFTER_S))
        return request_type(**fields)
    except (ValueError, OverflowError) as error:
        raise StartError(f"a flag of '{command}' has an impossible value: {error}") from error


def answer_text(command: str, response: Any) -> str:
    """The line that 0.1 prints for the response."""
    if command == "reissue":
        return f"The certificate is valid until {response.certificate_ends.ToDatetime():%Y-%m-%d %H:%M} UTC.\n"
    answer = {name: getattr(response, name) for name in response.DESCRIPTOR.fields_by_name}
    if "epoch" in answer:
        answer["era"] = response.epoch
    if "taken_at" in answer:
        answer["taken_at"] = datetime.fromtimestamp(response.taken_at.seconds, UTC).isoformat()
    return json.dumps(answer, default=list) + "\n"


def _read(descriptor: int) -> bytes:
    try:
        with os.fdopen(descriptor, "rb", closefd=False) as source:
            return source.read()
    except OSError as error:
        raise StartError(f"file descriptor {descriptor} cannot be read: {error.strerror}") from error
