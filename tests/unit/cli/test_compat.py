"""The names and flags of 0.1 do what they did."""

import json
from pathlib import Path

import pytest
from swarm_api.ca_pb2 import IssueAdminCertificateRequest
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client import Client, NoManagerError
from swarm_api.client.access import Access, Endpoint
from swarm_api.kinds import USER
from swarm_api.security.identity import fingerprint, new_key_and_csr
from swarm_manager.main import main as swarm_manager

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("before", "flag", "after"),
    [
        ("restricted", "--allow-privileged", "privileged"),
        ("privileged", "--no-allow-privileged", "baseline"),
        ("restricted", "--no-allow-privileged", "restricted"),
    ],
)
def test_allow_privileged_sets_the_policy(
    cluster: ServedCluster, swarm: Run, before: str, flag: str, after: str
) -> None:
    swarm("cluster", "update", "--policy", before)
    assert swarm("cluster", "update", flag).code == 0
    spec = json.loads(swarm("cluster", "inspect", "--format", "json").out)["spec"]
    assert (spec["policy"], spec["allow_privileged"]) == (after, after == "privileged")
    assert flag not in swarm("cluster", "update", "--help").out


def test_events_of_a_kind_begin_after_a_version_and_have_the_object(cluster: ServedCluster, swarm: Run) -> None:
    words = ("events", "--since", str(cluster.snapshot.index), "--limit", "1", "-k")
    swarm("service", "create", "--name", "web", "web:1")
    change = json.loads(swarm(*words, "service", "--format", "json").out)
    assert (change["kind"], change["action"], change["object"]["id"]) == (
        "service",
        "create",
        cluster.service("web").id,
    )
    assert " service create web (" in swarm(*words, "service").out
    assert " task create web.1" in swarm(*words, "task").out
    assert swarm(*words, "task", "--until", "0s").code == 2


def test_an_admin_certificate_is_one_of_the_callers_user(cluster: ServedCluster) -> None:
    request = IssueAdminCertificateRequest(csr_pem=new_key_and_csr()[1], name="laptop")
    with Client.connect() as client:
        by_rpc = CaStub(client.connection.channel(0)).IssueAdminCertificate(request)
        by_method = client.admin_certificate(request.csr_pem, "desk")
    assert {record.name: record.fingerprint for record in cluster.get(USER, "admin").certificates} == {
        "context laptop": fingerprint(by_rpc.certificate_pem),
        "context desk": fingerprint(by_method.certificate_pem),
    }


def test_a_watch_takes_its_timeout_by_the_former_name(tmp_path: Path) -> None:
    with Client(Access((Endpoint(f"unix:{tmp_path}/none"),))) as client, pytest.raises(NoManagerError, match="for 0 s"):
        next(iter(client.watch(patience_s=0)))


def test_the_managers_commands_take_flags(
    cluster: ServedCluster, swarm: Run, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def run(line: str, folder: str, secret: str = "") -> str:
        (tmp_path / "secret").write_text(secret)
        with (tmp_path / "secret").open() as file:
            swarm_manager([*line.format(fd=file.fileno()).split(), "--state-dir", str(tmp_path / folder)])
        return "".join(capsys.readouterr())

    init = "init --advertise-address 127.0.0.1:2377"
    assert "needs --advertise-address" in run("init --name shop", "new")
    assert "impossible value" in run(f"{init} --vxlan-port -1", "new")
    assert "overlap" in run(f"{init} --address-pool 10.0.0.0/8 --address-pool 10.1.0.0/16", "new")
    assert json.loads(run(f"{init} --autolock --availability drain", "new"))["unlock_key"]

    swarm("cluster", "update", "--autolock", "on")
    (tmp_path / "passphrase").write_text("long enough for a test")
    swarm("backup", f"{tmp_path}/backup", "--passphrase-file", f"{tmp_path}/passphrase")
    restore = f"restore --advertise-address 127.0.0.1:2377 --backup {tmp_path}/backup --passphrase-fd {{fd}}"
    restored, key = json.loads(run(restore, "old", "long enough for a test")), cluster.cluster.unlock_key + "\n"
    assert (restored["cluster_id"], restored["nodes"]) == ("cluster", ["n1"])
    assert json.loads(run("recover --unlock-key-fd {fd}", "old", key))["era"] > restored["era"]
    assert run("reissue --unlock-key-fd {fd}", "old", key).startswith("The certificate is valid until 2")
    assert "9999 cannot be read" in run("reissue --unlock-key-fd 9999", "old")
