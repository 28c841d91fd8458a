"""`node.json`: what this machine is in its cluster. Without the file, the machine is not a node.

The daemon writes it, or `swarm-manager init` and `restore` for the daemon; the manager and the command line read it.
Fields that are not known are ignored, so that an older version can read what a newer one wrote.
"""

import json
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from swarm_api.addresses import split_address
from swarm_api.files._presence import is_there
from swarm_api.files.atomic_file import write_private
from swarm_api.naming import ROLE_MANAGER

NODE_FILE_NAME = "node.json"


class NodeFileError(ValueError):
    """The file is damaged; `str()` names it."""


@dataclass(frozen=True, slots=True)
class NodeFile:
    """The file's content. Addresses are `HOST:PORT`."""

    node_id: str
    cluster_id: str
    role: str  # as in the node's certificate: swarm-manager or swarm-worker
    advertise_address: str
    listen_address: str = ""  # empty: all interfaces, at the advertised port
    managers: tuple[str, ...] = ()
    data_path_address: str = ""  # an IP address without a port; empty: the advertised one

    @property
    def overlay_address(self) -> str:
        """Where other nodes send overlay traffic."""
        return self.data_path_address or split_address(self.advertise_address)[0]

    @property
    def is_manager(self) -> bool:
        """Whether a manager runs on this node."""
        return self.role == ROLE_MANAGER

    @property
    def other_managers(self) -> tuple[str, ...]:
        """The managers that the node knows, without its own."""
        return tuple(address for address in self.managers if address != self.advertise_address)

    def with_managers(self, addresses: tuple[str, ...]) -> "NodeFile":
        """The same node, knowing these managers."""
        return replace(self, managers=addresses)

    @staticmethod
    def load(folder: Path) -> "NodeFile | None":
        """Read `node.json` in `folder`; None when there is none.

        Raises OSError when it may not be read, and NodeFileError when it is damaged.
        """
        path = folder / NODE_FILE_NAME
        try:
            return NodeFile.parse(path.read_text())
        except FileNotFoundError:
            return None
        except ValueError as error:
            raise NodeFileError(f"{path} is damaged ({error})") from error

    @staticmethod
    def parse(text: str) -> "NodeFile":
        """The file with this text, which may be anyone's. Raises ValueError when it is damaged."""
        try:
            data = json.loads(text)
            return NodeFile(
                node_id=_text(data["node_id"]),
                cluster_id=_text(data["cluster_id"]),
                role=_text(data.get("role") or "", may_be_empty=True),
                advertise_address=_address(data["advertise_address"]),
                listen_address=_address(data["listen_address"]) if data.get("listen_address") else "",
                managers=tuple(_address(entry) for entry in data.get("managers") or ()),
                data_path_address=_text(data.get("data_path_address") or "", may_be_empty=True),
            )
        except (KeyError, TypeError, AttributeError, RecursionError) as error:
            raise ValueError(repr(error)) from error

    def save(self, folder: Path) -> None:
        """Write `node.json`, durably: without it a node that lost power would not be one any more."""
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(folder / NODE_FILE_NAME, json.dumps(asdict(self), indent=1).encode() + b"\n")

    @staticmethod
    def exists(folder: Path) -> bool:
        """Whether this machine is a node, however damaged its file may be."""
        return is_there(folder / NODE_FILE_NAME)

    @staticmethod
    def remove(folder: Path) -> None:
        """Make the machine stop being a node."""
        (folder / NODE_FILE_NAME).unlink(missing_ok=True)


def _text(value: object, *, may_be_empty: bool = False) -> str:
    if not isinstance(value, str) or not (value or may_be_empty):
        raise ValueError(f"{value!r} in place of a text")
    return value


def _address(entry: Any) -> str:
    """A valid address: a string, or an object with an `address`, as the first builds accepted for managers."""
    address = _text(entry["address"] if isinstance(entry, dict) else entry)
    split_address(address)
    return address
