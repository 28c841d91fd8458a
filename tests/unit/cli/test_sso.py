"""`swarm-cli sso`, with the commands of its manual."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import manual
from tests.identity_provider import FakeProvider
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster, in_background

pytestmark = pytest.mark.long


@pytest.fixture
def provider(
    tmp_path: Path, cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> Iterator[FakeProvider]:
    monkeypatch.chdir(tmp_path)
    Path("secret.txt").write_text("hush-hush\r\n", encoding="utf-16")
    swarm("user", "create", "admin", "--role", "admin")
    provider = FakeProvider(tmp_path)
    in_background(provider.start()).result()
    yield provider
    in_background(provider.stop()).result()


def test_the_commands_of_the_manual(provider: FakeProvider, cluster: ServedCluster, swarm: Run) -> None:
    text = manual.read("secure/sso.md").replace("\\\n", "")
    text = re.sub(r"--issuer \S+", f"--issuer {provider.issuer} --ca-file provider.pem", text)
    *changes, off = map(shlex.split, re.findall(r"^swarm-cli (.*)", text, re.MULTILINE))
    for command in changes:
        done = swarm(*command)
        assert (done.code, done.err) == (0, "")
    assert re.findall(r"Mapping +(.*)", done.out) == [
        "ops -> admin",
        "helpdesk -> group helpers",
        "shop-team -> viewer in shop",
    ]
    assert (cluster.cluster.oidc.client_secret, cluster.cluster.oidc.ca_pem) == ("hush-hush", provider.ca_pem.strip())
    assert "hush" not in swarm("sso", "show", "--format", "json").out
    assert "give the secret for the new issuer" in swarm("sso", "set", "--issuer", f"{provider.issuer}/other").err
    assert "confirm it with --yes" in swarm("sso", "off").err
    assert swarm(*off).code == 0
    assert not cluster.cluster.HasField("oidc")


def test_wrong_settings_change_nothing(provider: FakeProvider, cluster: ServedCluster, swarm: Run) -> None:
    valid = f"sso set --issuer {provider.issuer} --client-id raftswarm --ca-file provider.pem"
    for options, reason in {
        "": "No one could log in",
        "--role ops": "as in ops=admin",
        "--role cn=ops,dc=example=boss": "There is no role 'boss'",
        "--group ops=crew": "There is no group 'crew'",
        "--unmap ops": "is not mapped",
        "--client-secret-file missing": "cannot be read from missing",
        "--ca-file secret.txt": "has no certificate",
        "--role ops=admin --ca-file ''": "is not trusted",
        f"--role ops=admin --issuer {provider.issuer}/": f"calls itself {provider.issuer};",
        f"--role ops=admin --issuer {provider.issuer.replace('https', 'http')}": "must be an HTTPS URL",
    }.items():
        done = swarm(*shlex.split(f"{valid} {options}"))
        assert done.code != 0
        assert reason in done.err
    assert not cluster.cluster.HasField("oidc")
