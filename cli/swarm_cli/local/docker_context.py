"""A context in the form that `docker context import` reads."""

import io
import json
import tarfile

from swarm_api.addresses import join_address, split_address
from swarm_api.client.access import Context
from swarm_api.client.client import Client

from swarm_cli.errors import CliError


def docker_context(context: Context, managers: tuple[str, ...]) -> bytes:
    """Return the archive. Docker knows one address: the first of `managers`, or else of a manager that answers."""
    with Client.connect(managers, context=context.name) as client:
        port = client.cluster().spec.docker_port
        address = managers[0] if managers else client.connection.endpoint.address
    if not port:
        raise CliError(
            "The cluster does not serve Docker's API over TCP; an admin turns it on with "
            "'swarm-cli cluster update --docker-port 2376'."
        )
    endpoint = {"Host": f"tcp://{join_address(split_address(address)[0], port)}", "SkipTLSVerify": False}
    meta = {"Name": context.name, "Metadata": {"Description": "Raftswarm"}, "Endpoints": {"docker": endpoint}}
    credentials = context.credentials()
    return _archive(
        {
            "meta.json": json.dumps(meta).encode(),
            "tls/docker/ca.pem": credentials.ca_pem,
            "tls/docker/cert.pem": credentials.certificate_pem,
            "tls/docker/key.pem": credentials.key_pem,
        }
    )


def _archive(files: dict[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(data), 0o600
            archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()
