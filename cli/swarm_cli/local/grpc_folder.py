"""A token as the files that a gRPC client in any language needs."""

import json
import shlex
from pathlib import Path

import swarm_api
from swarm_api.client.user_token import read_user_token
from swarm_api.files.atomic_file import write_private
from swarm_api.naming import MANAGER_SERVER_NAME

from swarm_cli.errors import CliError
from swarm_cli.local.contexts import FILES


def write_grpc_folder(token: str, folder: Path) -> str:
    """Write the token's PEM files, its addresses and the .proto files.  Return a text that says how to use them."""
    managers, *pems = read_user_token(token, "on standard input")
    files = dict(zip(FILES, pems, strict=True))
    files["connection.json"] = f"{json.dumps({'managers': managers, 'server_name': MANAGER_SERVER_NAME})}\n".encode()
    for proto in Path(swarm_api.__file__).parent.glob("*.proto"):
        files[f"proto/swarm_api/{proto.name}"] = proto.read_bytes()
    try:
        if not (folder / "connection.json").exists() and any((folder / name).exists() for name in FILES):
            raise CliError(f"{folder} has certificates that are not from a token; name another folder.")
        (folder / "proto/swarm_api").mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            write_private(folder.absolute() / name, content)
    except OSError as error:
        raise CliError(f"The files cannot be written to {folder}: {error.strerror}.") from error
    ca, certificate, key = (str(folder / name) for name in FILES)
    trial = ["grpcurl", "-cacert", ca, "-cert", certificate, "-key", key, "-authority", MANAGER_SERVER_NAME]
    return (
        f"Wrote {', '.join(FILES)}, connection.json and proto/ to {folder}.\n"
        f"Managers: {', '.join(managers)}\nTLS server name: {MANAGER_SERVER_NAME}\n"
        f"Try: {shlex.join([*trial, *managers[:1], 'list'])}"
    )
