"""What restic prints is traced to its cause, and credentials stay out of its arguments."""

from contextlib import ExitStack
from pathlib import Path

import pytest
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.access import invocation
from swarm_api.restic.errors import Cause, ResticError, explained, require_complete

from tests.snapshots import needs_restic


@pytest.mark.parametrize(
    ("printed", "cause"),
    [
        ('Save(<data/e8>) returned error, retrying after 7s: Write: sftp: "Failure" (SSH_FX_FAILURE)', Cause.FULL),
        ("Save(<data/e8>) returned error, retrying after 7s: 500 Internal Server Error", Cause.OTHER),
        ("Fatal: unable to save snapshot: write /b/data/33: no space left on device", Cause.FULL),
        ("Fatal: unable to open config file: Stat: dial tcp: connect: connection refused", Cause.UNREACHABLE),
        ("Host key verification failed.\nFatal: unable to start the sftp session", Cause.HOST_KEY),
        ("Fatal: unable to start the sftp session, error: packet too long", Cause.DENIED),  # the shell is nologin
        (
            (
                "Fatal: unable to open config file: stat /access denied/volumes/signatures-1/config: no such file\n"
                "Is there a repository at the following location?\nlocal:/access denied/volumes/signatures-1"
            ),
            Cause.NO_REPOSITORY,
        ),
        (
            (
                "Fatal: unable to open config file: Stat: The specified key does not exist.\n"
                "Is there a repository at the following location?\ns3:http://127.0.0.1/forbidden/cluster"
            ),
            Cause.NO_REPOSITORY,
        ),
        ("Fatal: unable to open config file: Lstat volumes/signatures/config: does not exist", Cause.NO_REPOSITORY),
        ("Fatal: unable to open config file: stat /b/cluster/config: permission denied", Cause.DENIED),
        ("repository is already locked exclusively by PID 7 on signature-server by root", Cause.LOCKED),
    ],
)
def test_the_cause_is_named(printed: str, cause: Cause) -> None:
    assert explained(printed, Cause.OTHER, "").cause is cause


RETRY = "Load(<data/009a82dc69>, 100121, 0) returned error, retrying after 552ms: "
VERDICT = "\nFatal: repository contains errors"


@pytest.mark.parametrize(
    "printed",
    [
        RETRY + "Please reduce your request rate.",
        RETRY + "429 Too Many Requests",
        RETRY + "ReadFull: unexpected EOF",
        RETRY + 'sftp: "Failure" (SSH_FX_FAILURE)',
        RETRY + "read /no such file/data/00/009a: input/output error",
        RETRY + "The specified bucket does not exist.",
        "pack 009a82dc contains 1 errors: [partial download error: readFull: unexpected EOF]",
        "The repository index is damaged and must be repaired.",
        RETRY + "504 Gateway Timeout\n" + "error: id 12ab not found in repository\n" * 1000,
    ],
    ids=lambda printed: printed[-40:],
)
def test_a_failed_read_is_no_damage(printed: str) -> None:
    assert explained(printed + VERDICT, Cause.OTHER, "").cause is not Cause.DAMAGED


@pytest.mark.parametrize(
    "printed",
    [
        "Pack ID does not match, want e1cf571b, got 4057ac67",
        "  decrypting blob d2f6cf2d failed: nonce is invalid",
        "error: error loading index 12ab: LoadRaw(<index/12ab>): invalid data returned",
        "pack 009a82dc6964: does not exist",
        RETRY + "The specified key does not exist.",
        RETRY + "open /b/data/00/009a: no such file or directory",
        "pack 009a82dc6964: unexpected file size: got 100, expected 100121\n" + RETRY + "unexpected EOF",
    ],
)
def test_evidence_is_damage(printed: str) -> None:
    assert explained(printed + VERDICT, Cause.OTHER, "").cause is Cause.DAMAGED


@pytest.mark.parametrize(
    "printed",
    [
        "could not load snapshot 9f1e3b7e: read /b/snapshots/9f1e: input/output error",
        'Ignoring "4530": failed to load snapshot 45303967: Access Denied.',
        "removing invalid index 12ab: unexpected EOF",
        "adding pack file to index 009a82dc6964\n" + RETRY + "504 Gateway Timeout",
    ],
)
def test_a_run_that_passed_over_a_failed_read_has_failed(printed: str) -> None:
    with pytest.raises(ResticError):
        require_complete(printed)


@needs_restic
def test_s3_needs_credentials_and_no_argument_has_them(tmp_path: Path) -> None:
    repository = ResticRepository(s3=ResticRepository.S3(url="http://127.0.0.1/bucket"), password="hidden")
    with ExitStack() as files:
        with pytest.raises(ResticError, match="needs an access key"):
            invocation(repository, files, tmp_path)
        repository.s3.access_key_id = repository.s3.secret_access_key = "hidden"
        assert "hidden" not in str(invocation(repository, files, tmp_path)[0])
