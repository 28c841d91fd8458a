"""Turns what restic prints when it fails into a sentence.  Its exit code does not tell: 0.14 has only one."""

import enum
import re

_MAX_DETAIL_LENGTH = 300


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
    OTHER_PLACE = (
        "The target is not the one that was added",
        "mount it or put its files back; if it is lost, run 'swarm-cli backup-target rm --force' and add it again",
    )
    VANISHED = (
        "The repository has vanished from its target",
        "put it back, or give its backups up with 'swarm-cli backup-target check --repair'",
    )
    READ_ONLY = "This cluster only reads the target", "'swarm-cli backup-target ls' says why"
    KILLED = "restic was killed", "check the machine's memory, and try again"
    OTHER = "restic failed", "check the target, and try again"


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
    Cause.DAMAGED: r"verification failed|invalid data|not found in (repo|index)|contains errors|Load\(<data/|hash does"
    r"|decrypting blob|blob \S+ not found|LoadIndex returned errors",
}
#: Paths and addresses have the names of volumes and buckets, in which any sign may occur.
_LOCATION = re.compile(r"^(local|s3|sftp):\S.*| /[^:]*|(?<!\S)[^\s/]*/[^\s/]*/\S*")


class ResticError(Exception):
    """restic failed; the text is a sentence for the user."""

    def __init__(self, cause: Cause, detail: str) -> None:
        what, remedy = cause.value
        printable = "".join(filter(str.isprintable, detail.strip().removeprefix("Fatal: ")))
        super().__init__(f"{what} ({printable[:_MAX_DETAIL_LENGTH].rstrip('.')}); {remedy}.")
        self.cause = cause


def explained(printed: str, otherwise: Cause, detail: str) -> ResticError:
    """Return the error that restic's messages show, or else one with this cause."""
    lines = printed.strip().splitlines()
    for cause, sign in _SIGNS.items():
        for line in reversed(lines):
            if re.search(sign, _LOCATION.sub("", line), re.IGNORECASE):
                return ResticError(cause, line)
    fatal = [line for line in lines if line.startswith("Fatal: ")]
    return ResticError(otherwise, next(iter(fatal + lines), detail))
