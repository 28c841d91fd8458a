"""A context of 0.1, which had no users: it outlives the first one, and ends in each way that a user's does."""

from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from swarm_api.client.access import context
from swarm_api.kinds import USER
from swarm_api.security import identity
from swarm_manager.ca.early_contexts import EARLY_USER
from swarm_manager.ca.pki import issue_from_csr
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_users import port  # noqa: F401 - a fixture
from tests.unit.manager.in_process_manager import CA
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


@pytest.fixture
def early(swarm: Run, port: str) -> Run:  # noqa: F811
    """Run a command with a context whose certificate is made as 0.1 made it."""
    (key, csr), now = identity.new_key_and_csr(), identity.utc_now()
    issued = issue_from_csr(CA, csr, node_id="laptop", role=identity.ROLE_ADMIN, cluster_id="cluster", now=now)
    like = identity.load_certificate(issued)
    builder = identity.certificate_builder(like.subject, like.issuer, like.public_key(), now, now + timedelta(days=1))
    purposes = x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH, x509.OID_SERVER_AUTH])
    certificate = builder.add_extension(purposes, critical=False).sign(identity.load_key(CA.key_pem), SHA256())
    (folder := context("laptop").folder).mkdir(parents=True)
    (folder / "ca.crt").write_bytes(CA.certificate_pem)
    (folder / "client.crt").write_bytes(certificate.public_bytes(Encoding.PEM))
    (folder / "client.key").write_bytes(key)
    return lambda *words: swarm("--manager", port, "--context", "laptop", *words)


@pytest.mark.parametrize("line", ["user create alice", "user create laptop", "context create new --user alice"])
def test_it_outlives_the_first_user(early: Run, line: str) -> None:
    assert early(*line.split()).code == 0
    assert early("auth", "whoami").out.split() == ["User", EARLY_USER, "Groups", "none", "Roles", "admin"]
    assert early("network", "create", "lan").code == 0


@pytest.mark.parametrize(
    "line",
    [
        f"user rm {EARLY_USER}",
        f"user update --disable {EARLY_USER}",
        f"user update --role-rm admin {EARLY_USER}",
        "token rm {ca}",
        "ca rotate --detach",
    ],
)
def test_an_admin_ends_it(swarm: Run, early: Run, line: str) -> None:
    swarm("user", "create", "alice")
    assert early("node", "ls").code == 0
    assert swarm(*line.format(ca=identity.fingerprint(CA.certificate_pem)).split()).code == 0
    assert early("node", "ls").code == 1


def test_it_ends_with_its_record(cluster: ServedCluster, swarm: Run, early: Run) -> None:
    swarm("user", "create", "alice")
    user = copy_of(cluster.get(USER, EARLY_USER))
    user.certificates[0].ends_at.seconds = 1
    cluster.put(user)
    assert "There is no user 'laptop'" in early("node", "ls").err


def test_a_cluster_that_began_with_users_admits_none(cluster: ServedCluster, swarm: Run, early: Run) -> None:
    cluster.put(new_admin("admin"))
    assert swarm("user", "create", EARLY_USER, "--role", "admin").code == 0
    assert "There is no user 'laptop'" in early("node", "ls").err


def test_root_creates_a_context_after_the_first_user(swarm: Run, port: str) -> None:  # noqa: F811
    swarm("user", "create", "alice")
    assert swarm("context", "create", "new").code == 0
    shown = swarm("--manager", port, "--context", "new", "auth", "whoami")
    assert shown.out.split() == ["User", "admin", "Groups", "none", "Roles", "admin"]


def test_its_holder_creates_another_context_after_the_first_user(swarm: Run, early: Run) -> None:
    swarm("user", "create", "alice")
    assert early("context", "create", "new").code == 0
