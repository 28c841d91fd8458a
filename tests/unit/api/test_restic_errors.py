"""What restic prints is traced to its cause, and credentials stay out of its arguments."""

from contextlib import ExitStack
from pathlib import Path

import pytest
from swarm_api.node_backups_pb2 import ResticRepository
from swarm_api.restic.access import invocation
from swarm_api.restic.errors import Cause, ResticError, explained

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


@needs_restic
def test_s3_needs_credentials_and_no_argument_has_them(tmp_path: Path) -> None:
    repository = ResticRepository(s3=ResticRepository.S3(url="http://127.0.0.1/bucket"), password="hidden")
    with ExitStack() as files:
        with pytest.raises(ResticError, match="needs an access key"):
            invocation(repository, files, tmp_path)
        repository.s3.access_key_id = repository.s3.secret_access_key = "hidden"
        assert "hidden" not in str(invocation(repository, files, tmp_path)[0])
