"""Turns what restic prints when it fails into a sentence.  Its exit code does not tell: 0.14 has only one.

Only evidence is damage: a wrong hash, a failed decryption, a missing or short object.  restic also says "contains
errors" and "damaged" when a server is busy, so its own verdict is ignored, and a run with a failed read proves nothing.
"""

import enum
import re

from swarm_api.types_pb2 import ERROR_REASON_BACKUP_DAMAGED, ERROR_REASON_BACKUP_TARGET, ERROR_REASON_UNSPECIFIED

_MAX_DETAIL_LENGTH = 300
_LAST_CHARACTERS = 16 * 1024  # of the messages, in which the cause is looked for


class Cause(enum.Enum):
    """Why restic failed: what to say, and what to do."""

    NOT_INSTALLED = "A program that backups need is missing", "install the packages restic and openssh-client"
    HOST_KEY = "The SFTP server has another host key than the target names", "if that is expected, update the target"
    CERTIFICATE = "The target's certificate is not trusted", "check its address and its authority"
    FULL = "The target or the machine's temporary folder is full", "make room, or keep fewer backups"
    UNREACHABLE = "The target cannot be reached", "check its address, and that it runs"
    DENIED = "The target refuses access", "check its credentials and their permissions"
    BAD_REQUEST = "The S3 server rejects the request", "check the target's region and address"
    WRONG_PASSWORD = "The passphrase does not open the repository", "give the one that the target was added with"
    LOCKED = (
        "The repository is locked by another run of restic",
        (
            "try again when that has ended; the lock of a killed one goes after 30 minutes, or by 'restic unlock' on "
            "its machine"
        ),
    )
    EXISTS = "The repository exists already", "choose another place"
    NO_REPOSITORY = "The target has no such repository", "check its address; a folder must be shared by all nodes"
    NO_SNAPSHOT = "The backup is no longer in the target", "choose another one"
    DAMAGED = "The backup is damaged in the target", "choose another one, and run 'restic check --read-data'"
    BROKEN_SNAPSHOT = (
        "restic cannot delete a snapshot whose own file is damaged",
        "move that file out of the repository, and repair again",
    )
    READ_FAILED = "The target failed to answer a read", "try again later, and check the target if this lasts"
    OTHER_PLACE = (
        "The target is not the one that was added",
        "mount it or put its files back; if it is lost, force the removal of the target, and add it again",
    )
    VANISHED = (
        "The repository has vanished from its target",
        "put it back, or give its backups up with 'swarm-cli backups target check --repair'",
    )
    READ_ONLY = "This cluster only reads the target", "'swarm-cli backups target ls' says why"
    KILLED = "restic was killed", "check the machine's memory, and try again"
    OTHER = "restic failed", "check the target, and try again"


_OF_TARGETS = (Cause.UNREACHABLE, Cause.DENIED, Cause.FULL, Cause.HOST_KEY, Cause.CERTIFICATE, Cause.OTHER_PLACE)
_REASONS = {
    Cause.DAMAGED: ERROR_REASON_BACKUP_DAMAGED,
    Cause.VANISHED: ERROR_REASON_BACKUP_DAMAGED,
    **dict.fromkeys(_OF_TARGETS, ERROR_REASON_BACKUP_TARGET),
}

#: The first that matches counts: restic asks whether there is a repository after almost any error.
_SIGNS = {
    Cause.LOCKED: r"already locked",
    Cause.HOST_KEY: r"host key verification failed",
    Cause.CERTIFICATE: r"x509:",
    Cause.FULL: r"no space left|quota (is )?(exceeded|reached)|insufficient storage|minimum free|write: .*FX_FAILURE",
    Cause.UNREACHABLE: r"dial tcp|ssh: connect to|could not resolve|i/o timeout|connection (re|closed|lost|timed)",
    Cause.DENIED: r"access denied|permission denied|forbidden|signature|access key|read-only file|packet too long",
    Cause.BAD_REQUEST: r"400 bad request",
    Cause.WRONG_PASSWORD: r"wrong password",
    Cause.EXISTS: r"already (exists|initialized)",
    Cause.NO_REPOSITORY: r"unable to open config file.*(not exist|no such file)|repository does not exist",
    Cause.NO_SNAPSHOT: r"no matching ID",
}
_EVIDENCE = re.compile(
    r"invalid data returned|invalid hash|wrong data returned|hash does not match|pack ID does not match"
    r"|unexpected pack id|ciphertext (verification failed|too short)|nonce is invalid|de(crypt|compress)ing blob"
    r"|not found in (repo|index|the index)|blob \S+ not found|packs from index missing|config file has zero size"
    r"|pack \w+: (does not exist|unexpected file size)"
    # An "unexpected EOF" is not among these: a cut connection gives it, too.
    r"|<(data|index|snapshot|lock)/.*(no such file|(key|file) does not exist|too.short|range is not satisfiable)",
    re.IGNORECASE,
)
_FAILED_READ = re.compile(r"^(?:Load|List|Stat)\((?:<\w+/(\w{8}))?.*\) (?:returned error|failed).*", re.MULTILINE)
_SHORT_PACK = re.compile(r"^pack (\w{8})\w*: unexpected file size", re.MULTILINE)
#: restic goes on without what these lines name, and succeeds.
_SKIPPED = re.compile(r'^(?:could not load snapshot|Ignoring "|removing invalid index).*', re.MULTILINE)
_READS_PACKS = re.compile(r"^(adding|reindexing) pack file", re.MULTILINE)
#: Paths and addresses have the names of volumes and buckets, in which any sign may occur.
_LOCATION = re.compile(r"^(local|s3|sftp):\S.*| /[^:]*|(?<!\S)[^\s/]*/[^\s/]*/\S*")


class ResticError(Exception):
    """restic failed; the text is a sentence for the user."""

    def __init__(self, cause: Cause, detail: str) -> None:
        what, remedy = cause.value
        printable = "".join(filter(str.isprintable, detail.strip().removeprefix("Fatal: ")))
        super().__init__(f"{what} ({printable[:_MAX_DETAIL_LENGTH].rstrip('.')}); {remedy}.")
        self.cause = cause
        self.reason = _REASONS.get(cause, ERROR_REASON_UNSPECIFIED)


def explained(printed: str, otherwise: Cause, detail: str) -> ResticError:
    """Return the error that restic's messages show, or else one with this cause."""
    lines = printed[-_LAST_CHARACTERS:].strip().splitlines()
    for cause, sign in _SIGNS.items():
        for line in reversed(lines):
            if re.search(sign, _LOCATION.sub("", line), re.IGNORECASE):
                return ResticError(cause, line)
    if failed_read := _failed_read(printed):
        return ResticError(Cause.READ_FAILED, failed_read)
    if evidence := next(filter(_is_evidence, reversed(lines)), ""):
        return ResticError(Cause.DAMAGED, evidence)
    fatal = [line for line in lines if line.startswith("Fatal: ")]
    return ResticError(otherwise, next(iter(fatal + lines), detail))


def require_complete(printed: str) -> None:
    """Raise ResticError if a run that succeeded has left out something that it could not read."""
    for line in _SKIPPED.findall(printed):
        is_gone = "no matching ID" in line or re.search(r"no such file|(key|file) does not exist", line)
        if not (is_gone or _is_evidence(line)):
            raise explained(line, Cause.READ_FAILED, line)
    # A pack that cannot be read is left out of a new index without a word.
    if _READS_PACKS.search(printed) and (line := _failed_read(printed)):
        raise explained(line, Cause.READ_FAILED, line)


def _failed_read(printed: str) -> str:
    """Return the first message on a read that failed for another reason than damage, or an empty text."""
    short_packs = set(_SHORT_PACK.findall(printed))
    reads = (found[0] for found in _FAILED_READ.finditer(printed) if found[1] not in short_packs)
    return next((line for line in reads if not _is_evidence(line)), "")


def _is_evidence(line: str) -> bool:
    return bool(_EVIDENCE.search(_LOCATION.sub("", line)))
