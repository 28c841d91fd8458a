"""Messages for people do not quote values."""

import pytest
from swarm_api.spec.values import without_quoted_values
from swarm_api.specs_pb2 import TaskSpec

SHARE = {"type": "cifs", "device": "//ann:hunter2@nas/share", "o": "ro,username=ann,pass=hunter2"}
SPEC = TaskSpec(
    container={"args": ["mysql -phunter2"], "mounts": [{"volume_driver_opts": SHARE}]},
    log_driver={"options": {"splunk-url": "https://logs.test/hunter2", "max-file": "3"}},
)


@pytest.mark.parametrize(
    ("error", "shown"),
    [
        ('exec: "mysql -phunter2": not found', 'exec: "mysql (withheld)": not found'),
        ("exec mysql -phunte", "exec mysql (withheld)"),
        ("mysql has gone away", "mysql has gone away"),
        (
            "mount //ann:hunter2@nas/share:/data, data: username=ann,pass=hunter2: denied",
            "mount //(withheld)@nas/share:/data, data: (withheld),(withheld): denied",
        ),
        ('Options "https://logs.test/hunter2": refused 3 times', 'Options "(withheld)": refused 3 times'),
    ],
)
def test_an_engines_error_keeps_its_cause_and_loses_the_values(error: str, shown: str) -> None:
    assert without_quoted_values(SPEC, error) == shown
