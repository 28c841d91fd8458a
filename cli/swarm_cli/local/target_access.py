"""The options that say how a backup target is reached."""

import os
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

import click
from swarm_api.backup_target_state_pb2 import BackupCredentials, BackupTargetSpec

from swarm_cli.errors import InputError
from swarm_cli.local.credential_files import read_certificates, read_text

_Command = TypeVar("_Command", bound=Callable[..., Any])
_OPTIONS = (
    ("--access-key", "ID", "S3: access key. Default with a URL: $AWS_ACCESS_KEY_ID."),
    ("--secret-key-file", "FILE", "S3: file with the secret key. Default with a URL: $AWS_SECRET_ACCESS_KEY."),
    ("--region", "NAME", "S3: region of the bucket."),
    ("--ca-file", "FILE", "S3: CA certificate of a private server."),
    ("--ssh-key-file", "FILE", "SFTP: private key, without a passphrase."),
    ("--host-key-file", "FILE", "SFTP: the server's public key, or the output of ssh-keyscan."),
)


def target_options(command: _Command) -> _Command:
    """Add the options that `read_target` takes."""
    for flag, metavar, text in reversed(_OPTIONS):
        command = click.option(flag, default="", metavar=metavar, help=text)(command)
    return command


def read_target(
    url: str, options: Mapping[str, str], *, name: str = "", passphrase: bytes = b""
) -> tuple[BackupTargetSpec, BackupCredentials]:
    """Return what the options, their files and the environment say of a target."""

    def content(option: str, what: str) -> str:
        return read_text(options[option], what) if options[option] else ""

    env: Mapping[str, str] = os.environ if url.startswith("s3:") else {}
    try:
        spec = BackupTargetSpec(url=url, region=options["region"], host_key=content("host_key_file", "host key"))
        spec.annotations.name = name
        if options["ca_file"]:
            spec.ca_pem = read_certificates(options["ca_file"])
        return spec, BackupCredentials(
            passphrase=passphrase.decode(),
            access_key_id=options["access_key"] or env.get("AWS_ACCESS_KEY_ID", ""),
            secret_access_key=content("secret_key_file", "secret key") or env.get("AWS_SECRET_ACCESS_KEY", ""),
            ssh_key=content("ssh_key_file", "SSH key"),
        )
    except UnicodeError as error:
        raise InputError("A target's passphrase, keys and address must be text in UTF-8; check them.") from error
