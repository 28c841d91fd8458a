"""Tells restic where a repository is and what opens it.  No credential gets into an argument or onto a disk."""

import asyncio
import os
import posixpath
import re
import shutil
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path

from swarm_api.files._memory_file import create_memory_file
from swarm_api.files.machine_files import on_machine
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.errors import Cause, ResticError

_INHERITED = ("PATH", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
_SSH_WORD = re.compile(r"[\w:][\w.:@+-]*", re.ASCII)
_SSH_OPTIONS = (
    "BatchMode=yes",
    "IdentitiesOnly=yes",
    "StrictHostKeyChecking=yes",
    "HostKeyAlias=target",
    "GlobalKnownHostsFile=/dev/null",
    "UpdateHostKeys=no",
    "ConnectTimeout=15",
    "ServerAliveInterval=15",
)


def invocation(repository: ResticRepository, files: ExitStack, messages: Path) -> tuple[list[str], dict[str, str]]:
    """Return the start of restic's command and its environment, which are valid until `files` is closed."""
    command = [program("restic"), "--no-cache"]
    env = {name: value for name, value in os.environ.items() if name.upper() in _INHERITED}
    if not repository.password:
        raise ResticError(Cause.WRONG_PASSWORD, "it is empty")
    if repository.HasField("s3"):
        s3 = repository.s3
        if not (s3.access_key_id and s3.secret_access_key):  # restic would ask a cloud for the machine's own
            raise ResticError(Cause.DENIED, "S3 needs an access key and its secret")
        target = f"s3:{s3.url}"
        env |= {"AWS_ACCESS_KEY_ID": s3.access_key_id, "AWS_SECRET_ACCESS_KEY": s3.secret_access_key}
        env["AWS_DEFAULT_REGION"] = s3.region
        if s3.ca_certificate:
            command += ["--cacert", memory_file(s3.ca_certificate, files)]
    elif repository.HasField("sftp"):
        target = f"sftp:target:{repository.sftp.folder or '.'}"
        command += ["--option", f"sftp.command={_ssh_command(repository.sftp, files, messages)}"]
    elif repository.folder.startswith("/"):
        target = f"local:{on_machine(repository.folder)}"
    else:
        raise ResticError(Cause.NO_REPOSITORY, "its folder is not an absolute path")
    env["RESTIC_REPOSITORY"] = posixpath.join(target, repository.path.lstrip("/"))
    env["RESTIC_PASSWORD_FILE"] = memory_file(repository.password, files)
    return command, env


async def https_settings(repository: ResticRepository, files: ExitStack) -> dict[str, str]:
    """Return the variables that give restic the CAs and the proxy of all outgoing connections."""
    if not repository.s3.url.lower().startswith("https://"):
        return {}
    # Importing the HTTP libraries would hold up the event loop.
    rules = await asyncio.to_thread(import_module, "swarm_api._outgoing.programs")
    proxy = await rules.usable_proxy(repository.s3.url)
    cas = await asyncio.to_thread(rules.trusted_cas)
    return {"SSL_CERT_FILE": memory_file(cas, files), "HTTPS_PROXY": proxy, "https_proxy": proxy}


def program(name: str) -> str:
    """Return the path of a program, or raise ResticError."""
    if (path := shutil.which(name)) is None:
        raise ResticError(Cause.NOT_INSTALLED, name)
    return path


def memory_file(text: str, files: ExitStack) -> str:
    """Return the path of a private file in memory.  It names this process, as ssh closes the files that it inherits."""
    handle = create_memory_file("restic")
    files.callback(os.close, handle)
    os.fchmod(handle, 0o600)
    os.write(handle, text.encode())
    return f"{os.path.realpath('/proc/self')}/fd/{handle}"


def _ssh_command(sftp: ResticRepository.Sftp, files: ExitStack, messages: Path) -> str:
    if not (_SSH_WORD.fullmatch(sftp.host) and _SSH_WORD.fullmatch(sftp.user)):
        raise ResticError(Cause.UNREACHABLE, "its host or user is not a valid name")
    known_hosts = memory_file("".join(f"target {key}\n" for key in sftp.host_key.splitlines()), files)
    identity = memory_file(sftp.private_key.strip() + "\n", files)
    options = " ".join(f"-o {option}" for option in (*_SSH_OPTIONS, f"UserKnownHostsFile={known_hosts}"))
    options += f" -E {messages}"  # restic may exit before it has passed on why ssh failed
    return f"{program('ssh')} -F none {options} -i {identity} -p {sftp.port or 22} -l {sftp.user} -s {sftp.host} sftp"
