"""The facts that a plan for the proxy is made from, and what it consists of."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

CONFIG_FILE = "haproxy.cfg"
CERTIFICATE_LIST = "certificates.list"
MANAGERS_CA_FILE = "managers.ca"
SCRIPT_FILE = "actions.lua"


class UnusableError(ValueError):
    """A route or certificate cannot be given to HAProxy. The message says why."""


@dataclass(frozen=True)
class Machine:
    """What the configuration depends on besides the assignments."""

    directory: str  # where the plan's files are written
    admin_socket: str
    version: tuple[int, ...] = (2, 6)
    features: frozenset[str] = frozenset()  # those that `haproxy -vv` lists with a plus
    ipv6: bool = True
    taken_ports: frozenset[int] = frozenset()  # by other programs: the proxy does without them
    max_open_files: int = 4096
    cores: int = 2
    bind_address: str = ""  # empty: all of the machine's
    memory_bytes: int = 2**30


class Endpoint(NamedTuple):
    """What the proxy needs to know of a task's address."""

    service_id: str
    task_id: str
    address: str
    serving: bool


class Server(NamedTuple):
    """A target of a route."""

    address: str  # IP:PORT
    weight: int
    task_id: str  # empty for a manager
    options: str = ""

    @property
    def settings(self) -> str:
        """What follows the server's name, in the file and in `add server` alike."""
        # Without these, a server from `add server` of 2.6 connects for every request. Idle connections go before a task
        # would close them, which some do after 2 s: a POST that meets such a close cannot be repeated.
        pooling = "pool-max-conn -1 pool-purge-delay 250ms"
        return f"{self.address} weight {self.weight} {pooling} {self.options}".rstrip()


@dataclass(frozen=True, repr=False)  # routes hold passwords
class SharedFiles:
    """The files that all routes have in common. No task or certificate changes them."""

    inputs: tuple[object, ...]
    texts: Mapping[str, str]
    pages: Mapping[str, bytes]  # named by their digests, so the texts change with them


@dataclass(frozen=True, repr=False)  # it holds private keys
class Plan:
    """Everything that HAProxy should run with."""

    directory: str
    files: Mapping[str, bytes]  # by name in the directory
    servers: Mapping[str, Mapping[str, Server]]  # by backend and name
    sticky_backends: frozenset[str]
    certificates: Mapping[str, tuple[str, ...]]  # the hosts of each certificate's file
    structure: str  # a digest of all that only a reload can change
    problems: Mapping[str, str]  # by the key of an assignment: why it is not served
    shared: SharedFiles
    endpoints: Mapping[bytes, Endpoint] = field(compare=False)  # by their encoded assignments, for the next plan
