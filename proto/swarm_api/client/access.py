"""How a client finds the managers' addresses and its certificate.

The first match wins:

1. a *context*, named by the caller or by SWARM_CONTEXT: a folder ~/.config/raftswarm/contexts/NAME with
   context.toml (`managers = ["10.0.0.1:2377"]`), ca.crt, client.crt and client.key;
2. a user's token in SWARM_TOKEN (user_token.py);
3. on a node, as root: the manager's local socket <run>/manager.sock (only when no address was given), then the
   managers that node.json knows, with the node's own certificate from <state>/node, which may only read;
4. the current context, set by `swarm-cli context use`; also on a worker, whose certificate opens nothing for people.

Addresses from the caller, or from SWARM_MANAGERS, override the addresses, but not the certificate.
A token from the caller comes before all of this, and outranks every variable.
Nothing here imports grpc or cryptography, because it runs before every command.
"""

import os
import re
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from swarm_api.addresses import AddressError, complete_address
from swarm_api.client.errors import AccessError
from swarm_api.client.user_token import read_user_token
from swarm_api.files.user_text import decode
from swarm_api.node_file import NodeFile, NodeFileError
from swarm_api.node_paths import NodePaths
from swarm_api.text.similar_names import did_you_mean

CONTEXT_VARIABLE = "SWARM_CONTEXT"
MANAGERS_VARIABLE = "SWARM_MANAGERS"
TOKEN_VARIABLE = "SWARM_TOKEN"  # noqa: S105 - its name, not a token
CONTEXT_FILE = "context.toml"
_CONTEXT_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


@dataclass(frozen=True, slots=True)
class Credentials:
    """The CA's certificate, and the client's certificate and key, as PEM."""

    ca_pem: bytes
    certificate_pem: bytes
    key_pem: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The address of a manager: `host:port` with credentials, or `unix:/path` without."""

    address: str
    credentials: Credentials | None = field(default=None, repr=False)
    #: With a node's credentials: `unix:/path` of that node's manager, for the calls that need a user (root_channel.py).
    own_manager: str = ""

    @property
    def is_local(self) -> bool:
        """Whether this is the socket of a manager on this machine."""
        return self.address.startswith("unix:")


@dataclass(frozen=True, slots=True)
class Access:
    """The managers' endpoints, in the order of preference."""

    endpoints: tuple[Endpoint, ...]
    context: "Context | None" = None  # where the credentials are from; None: from this node


@dataclass(frozen=True, slots=True)
class Context:
    """A named connection to a cluster, stored in a folder of the user."""

    name: str
    folder: Path

    @property
    def managers(self) -> tuple[str, ...]:
        """The addresses in context.toml; AccessError when it cannot be read."""
        path = self.folder / CONTEXT_FILE
        try:
            managers = tomllib.loads(decode(path.read_bytes())).get("managers", [])
        except FileNotFoundError:
            raise self.missing() from None
        except OSError as error:
            raise AccessError(f"The context {self.name!r} cannot be read from {path}: {error.strerror}.") from error
        except ValueError as error:
            raise AccessError(
                f"The context {self.name!r} cannot be read ({path}: {error}); create it again."
            ) from error
        if not isinstance(managers, list):
            raise AccessError(f"In {path}, 'managers' must be a list of HOST:PORT.")
        return parse_addresses(str(address) for address in managers)

    def exists(self) -> bool:
        """Whether it was created."""
        return (self.folder / CONTEXT_FILE).exists()

    def credentials(self) -> Credentials:
        """The certificates in the folder; AccessError when one is missing."""
        if not self.folder.exists():
            raise self.missing()
        return _read_credentials(self.folder, "client", f"The context {self.name!r}")

    def missing(self) -> AccessError:
        """The error for a context that does not exist."""
        known = [path.name for path in self.folder.parent.glob("*")]
        hint = did_you_mean(self.name, known) or "; 'swarm-cli context ls' lists the contexts."
        return AccessError(f"There is no context {self.name!r}{hint}")


def contexts_folder(environ: Mapping[str, str] = os.environ) -> Path:
    """Where contexts are kept: $XDG_CONFIG_HOME/raftswarm/contexts, or below ~/.config."""
    config = environ.get("XDG_CONFIG_HOME")
    return (Path(config) if config else Path.home() / ".config") / "raftswarm" / "contexts"


def context(name: str, environ: Mapping[str, str] = os.environ) -> Context:
    """The context of this name; AccessError when the name cannot be one.  It need not exist."""
    if not _CONTEXT_NAME.fullmatch(name):
        raise AccessError(f"{name!r} cannot name a context: use letters, digits, '-', '_' and '.'.")
    return Context(name, contexts_folder(environ) / name)


def current_context_file(environ: Mapping[str, str] = os.environ) -> Path:
    """The file that names the current context."""
    return contexts_folder(environ).parent / "current-context"


def current_context(environ: Mapping[str, str] = os.environ) -> str | None:
    """The name of the current context; None when none is set."""
    try:
        return current_context_file(environ).read_text().strip() or None
    except OSError:
        return None


def parse_addresses(texts: Iterable[str]) -> tuple[str, ...]:
    """Comma-separated lists of `HOST[:PORT]` as HOST:PORT; AccessError when one is invalid."""
    parts = [part.strip() for text in texts for part in text.split(",")]
    try:
        return tuple(dict.fromkeys(complete_address(part) for part in parts if part))
    except AddressError as error:
        raise AccessError(f"A manager's address {error}.") from error


def find_access(
    managers: Sequence[str] = (),
    context_name: str | None = None,
    *,
    state_dir: str | None = None,
    run_dir: str | None = None,
    environ: Mapping[str, str] = os.environ,
    token: str | None = None,
) -> Access:
    """The managers' endpoints, by the rules above; AccessError when none is known.

    `managers` are HOST[:PORT]; empty: SWARM_MANAGERS, or what the context or node.json knows.
    """
    if token is not None:  # also an empty one, which must not lead to another cluster
        if context_name:
            raise AccessError("A token and a context each name a cluster: give only one of them.")
        return _token_access(token, parse_addresses(managers), "that was given")
    addresses = parse_addresses(managers or [environ.get(MANAGERS_VARIABLE, "")])
    name = context_name or environ.get(CONTEXT_VARIABLE)
    if name:
        return _context_access(context(name, environ), addresses)
    if token := environ.get(TOKEN_VARIABLE):
        return _token_access(token, addresses, f"in {TOKEN_VARIABLE}")
    paths = NodePaths.find(state_dir, run_dir, environ)
    chosen = current_context(environ)
    access = _node_access(paths, addresses, may_be_worker=chosen is not None)
    if access is not None:
        return access
    if chosen:
        return _context_access(context(chosen, environ), addresses)
    raise AccessError(_nothing_known(paths, addresses))


def _nothing_known(paths: NodePaths, addresses: tuple[str, ...]) -> str:
    try:
        NodeFile.load(paths.node_dir)
    except OSError:  # the package makes that folder on every machine, so it proves nothing
        return (
            f"No context is chosen, and only root may read {paths.state_dir}: use sudo if this machine is a node, "
            "or get a context with 'swarm-cli cluster up USER@HOST...' or 'swarm-cli context'."
        )
    lack = "has no certificate of a cluster" if addresses else "is not a node of a cluster"
    return (
        f"This machine {lack}, and no context is chosen: run 'swarm-cli init' or 'swarm-cli join' here, "
        "'swarm-cli cluster up USER@HOST...' for other machines, 'swarm-cli cluster local up' for a trial in Docker, "
        "or name a context with --context ('swarm-cli context create' on a manager makes one)."
    )


def _token_access(token: str, addresses: tuple[str, ...], where: str) -> Access:
    known, *pems = read_user_token(token, where)
    return Access(tuple(Endpoint(address, Credentials(*pems)) for address in addresses or parse_addresses(known)))


def _context_access(chosen: Context, addresses: tuple[str, ...]) -> Access:
    known = addresses or chosen.managers
    if not known:
        raise AccessError(f"The context {chosen.name!r} names no manager; give one with --manager HOST:PORT.")
    credentials = chosen.credentials()
    return Access(tuple(Endpoint(address, credentials) for address in known), chosen)


def _original_address(paths: NodePaths, node: NodeFile) -> str:
    try:
        return paths.copy_mark.read_text(errors="replace")
    except OSError:  # only root may read it
        return node.advertise_address


def _node_access(paths: NodePaths, addresses: tuple[str, ...], *, may_be_worker: bool) -> Access | None:
    """The endpoints for a user of this node; None when this machine is not a node, or only root may read its files.

    On a worker: None if it `may_be_worker`, else AccessError, which says where to go.
    """
    try:
        node = NodeFile.load(paths.node_dir)
    except OSError:  # only root may read it; there may be a context
        node = None
    except NodeFileError as error:
        raise AccessError(f"{error}: this node must leave and join again.") from error
    if node is not None and not addresses and paths.copy_mark.exists():
        if may_be_worker:
            return None
        from swarm_api._machine_copies import about_this_copy  # it would slow every command's start

        raise AccessError(about_this_copy(_original_address(paths, node)))
    endpoints = []
    is_restarting = node is not None and node.is_manager and not paths.manager_socket.exists()
    if not addresses and (is_restarting or os.access(paths.manager_socket, os.R_OK | os.W_OK)):
        endpoints.append(Endpoint(f"unix:{paths.manager_socket}"))
    if node is None:
        return Access(tuple(endpoints)) if endpoints else None
    known = addresses or parse_addresses(node.managers or [node.advertise_address])
    if not node.is_manager and not endpoints:
        if may_be_worker:
            return None
        where = f" ({', '.join(known)})" if known else ""
        raise AccessError(
            f"This node is a worker; run this on a manager{where}, or use --context "
            "with a context that 'swarm-cli context create' made there."
        )
    credentials = _read_credentials(paths.node_dir, "node", "This node")
    own_manager = f"unix:{paths.manager_socket}" if addresses else ""
    return Access((*endpoints, *(Endpoint(address, credentials, own_manager) for address in known)))


def _read_credentials(folder: Path, stem: str, whose: str) -> Credentials:
    try:
        return Credentials(
            (folder / "ca.crt").read_bytes(),
            (folder / f"{stem}.crt").read_bytes(),
            (folder / f"{stem}.key").read_bytes(),
        )
    except PermissionError as error:
        raise AccessError(f"{whose} has a key only its owner may read ({error.filename}): use sudo.") from error
    except OSError as error:
        raise AccessError(f"{whose} lacks {error.filename} ({error.strerror}); create it again.") from error
