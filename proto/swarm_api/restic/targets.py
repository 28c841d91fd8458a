"""Reads the address and the credentials of a backup target, and says where a repository is in it."""

import posixpath
import re
from urllib.parse import SplitResult, urlsplit

from swarm_api.backup_target_state_pb2 import BackupCredentials, BackupTargetSpec
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic._ssh_keys import has_passphrase, without_blanks

#: The repository with the cluster's state, and the only file of its snapshots: one as `swarm-cli backup` writes it.
STATE_REPOSITORY = "cluster"
STATE_FILE = "cluster.backup"

_FORMS = "s3:https://HOST/BUCKET[/PATH], sftp://USER@HOST[:PORT]/PATH or an absolute path"
_MAX_BYTES = 64 * 1024
_HOST_KEY = re.compile(r"(?:^|\s)((?:ssh|ecdsa)-[\w@.-]{1,60} AAAA[A-Za-z0-9+/]+=*)", re.ASCII)
#: Each setting: the kind of target that it is for, and what it is called.
_SETTINGS = {
    "region": ("s3", "region"),
    "ca_pem": ("s3", "CA certificate"),
    "access_key_id": ("s3", "access key"),
    "secret_access_key": ("s3", "secret key"),
    "host_key": ("sftp", "host key"),
    "ssh_key": ("sftp", "SSH key"),
}


class TargetError(ValueError):
    """A target is described wrongly; the text is a sentence for the user, without any credential."""


def scheme_of(url: str) -> str:
    """Return `s3`, `sftp` or `folder`."""
    for scheme, starts in (("s3", ("s3:https://", "s3:http://")), ("sftp", ("sftp://",)), ("folder", ("/",))):
        if url.startswith(starts) and url.isprintable():
            return scheme
    raise TargetError(f"This is not the address of a backup target; write {_FORMS}.")


def foreign_settings(url: str) -> list[str]:
    """Name the fields of a spec and of credentials that mean nothing for this address."""
    return [field for field, (scheme, _) in _SETTINGS.items() if scheme != scheme_of(url)]


def repository_in(spec: BackupTargetSpec, credentials: BackupCredentials, path: str) -> ResticRepository:
    """Return a repository of the target, opened by its passphrase; TargetError if the description cannot work."""
    if spec.ByteSize() + credentials.ByteSize() > _MAX_BYTES:
        raise TargetError(f"A target's settings may have {_MAX_BYTES // 1024} KiB in all; check the files you named.")
    for field in foreign_settings(spec.url):
        if getattr(spec, field, "") or getattr(credentials, field, ""):
            scheme, noun = _SETTINGS[field]
            raise TargetError(f"The {noun} is only for {scheme.upper()} targets; leave it out.")
    repository = ResticRepository(path=path, password=credentials.passphrase)
    match scheme_of(spec.url):
        case "s3":
            repository.s3.CopyFrom(_s3(spec, credentials))
        case "sftp":
            repository.sftp.CopyFrom(_sftp(spec, credentials))
        case _:
            repository.folder = posixpath.normpath(spec.url)
    return repository


def _s3(spec: BackupTargetSpec, credentials: BackupCredentials) -> ResticRepository.S3:
    url = spec.url.removeprefix("s3:").rstrip("/")
    if _split(url).username is not None:
        raise TargetError("The address of an S3 target has no user; give the access key separately.")
    if not (credentials.access_key_id and credentials.secret_access_key):
        raise TargetError("An S3 target needs an access key and its secret key; give both.")
    if not (credentials.access_key_id + credentials.secret_access_key + spec.region).isprintable():
        raise TargetError("The keys and the region of an S3 target are one line each; check what you gave.")
    if spec.ca_pem and ("BEGIN CERTIFICATE" not in spec.ca_pem or "PRIVATE KEY" in spec.ca_pem):
        raise TargetError("The CA's file must have certificates in PEM, and no key; check its name.")
    return ResticRepository.S3(
        url=url,
        region=spec.region,
        access_key_id=credentials.access_key_id,
        secret_access_key=credentials.secret_access_key,
        ca_certificate=spec.ca_pem,
    )


def _sftp(spec: BackupTargetSpec, credentials: BackupCredentials) -> ResticRepository.Sftp:
    parts = _split(spec.url)
    if not parts.username:
        raise TargetError("The address of an SFTP target needs a user; write sftp://USER@HOST[:PORT]/PATH.")
    if credentials.ssh_key.startswith("PuTTY-User-Key-File"):
        raise TargetError("The SSH key is in PuTTY's format; export it from PuTTYgen as an OpenSSH key.")
    if has_passphrase(credentials.ssh_key):
        raise TargetError("The SSH key has a passphrase, which nodes cannot type; make a key without one for backups.")
    if "PRIVATE KEY-----" not in credentials.ssh_key:
        raise TargetError("An SFTP target needs a private SSH key; give one that has no passphrase.")
    host_keys = _HOST_KEY.findall(spec.host_key)
    if not host_keys or "@revoked" in spec.host_key:
        raise TargetError("An SFTP target needs the server's host key; give its /etc/ssh/ssh_host_ed25519_key.pub.")
    is_in_home = parts.path.split("/")[1] == "~"
    return ResticRepository.Sftp(
        host=parts.hostname or "",
        port=parts.port or 0,
        user=parts.username,
        folder=parts.path[len("/~/") :] if is_in_home else "/" + parts.path.strip("/"),
        private_key=without_blanks(credentials.ssh_key),
        host_key="\n".join(host_keys),
    )


def _split(url: str) -> SplitResult:
    try:
        parts = urlsplit(url)
        is_valid = bool(parts.hostname and parts.path) and parts.port != 0 and not {"?", "#"}.intersection(url)
    except ValueError:
        is_valid = False
    if not is_valid:
        raise TargetError(f"The target's address has no valid host, port or path; write {_FORMS}.")
    if parts.password is not None:
        raise TargetError("A target's address is shown in listings, so it may hold no password; give keys separately.")
    return parts
