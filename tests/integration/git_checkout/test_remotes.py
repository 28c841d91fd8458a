"""Real git reads a real server over ssh and HTTPS, and refuses one that it cannot recognize."""

import pytest
from swarm_manager.git_checkout import CheckoutError, Head, head_of, heads_of, host_keys_of

from testbed.git_server import GitServer
from testbed.process import run
from tests.integration.git_checkout.attempts import WEB, over_https, over_ssh

pytestmark = pytest.mark.integration


async def outage_of(remote):
    with pytest.raises(CheckoutError) as raised:
        await head_of(remote)
    assert raised.value.is_outage
    return str(raised.value)


@pytest.fixture
def other_key(tmp_path):
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"])
    return tmp_path / "key"


@pytest.mark.parametrize("over", [over_ssh, over_https])
async def test_the_head_follows_pushes_a_force_push_and_a_deleted_branch(server, over):
    first = server.commit({"compose.yaml": WEB})
    second = server.commit({}, branch="next")
    assert await head_of(over(server)) == Head("main", first)
    assert await head_of(over(server, branch="next")) == Head("next", second)
    server.force_push(first, branch="next")
    assert await head_of(over(server, branch="next")) == Head("next", first)
    server.delete_branch("next")
    assert "has no branch 'next'" in await outage_of(over(server, branch="next"))


async def test_a_stopped_server_is_an_outage_that_ends(tmp_path, monkeypatch):
    with GitServer(tmp_path / "git") as server:
        monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(server.ca_file))
        monkeypatch.setenv("no_proxy", server.address)
        assert "has no default branch" in await outage_of(over_ssh(server))
        commit = server.commit({"compose.yaml": WEB})
        server.stop()
        assert "Connection refused" in await outage_of(over_ssh(server))
        assert "cannot be read" in await outage_of(over_https(server))
        with pytest.raises(CheckoutError, match="No ssh server answers"):
            await host_keys_of(server.ssh_url)
        server.start()
        assert await head_of(over_ssh(server)) == Head("main", commit)
        assert await head_of(over_https(server)) == Head("main", commit)


async def test_scanned_host_keys_have_the_fingerprints_that_ssh_shows(server):
    keys = await host_keys_of(server.ssh_url)
    shown = run(["ssh-keygen", "-lf", "-"], stdin=keys.text)
    assert keys.text == f"{server.host_key}\n"
    assert keys.fingerprints == (f"ssh-ed25519 {shown.stdout.split()[1]}",)


async def test_only_the_confirmed_host_key_is_accepted(server, other_key):
    commit = server.commit({})
    without_host = server.host_key.partition(" ")[2]
    wrong = other_key.with_suffix(".pub").read_text()
    assert await head_of(over_ssh(server, host_keys=without_host)) == Head("main", commit)
    assert "is not the one that was confirmed" in await outage_of(over_ssh(server, host_keys=wrong))
    assert "is not the one that was confirmed" in await outage_of(over_ssh(server, host_keys=f"other {without_host}"))
    assert "No host key" in await outage_of(over_ssh(server, host_keys=""))


async def test_an_untrusted_certificate_is_refused(server, monkeypatch):
    monkeypatch.delenv("REQUESTS_CA_BUNDLE")
    assert "is not trusted" in await outage_of(over_https(server))


async def test_a_wrong_login_is_refused_and_not_shown(server, other_key):
    wrong_token = await outage_of(over_https(server, login=b"ann:wrong-token"))
    assert "refused the login" in wrong_token
    assert "Authentication failed" in wrong_token
    assert "wrong-token" not in wrong_token
    assert "refused the login" in await outage_of(over_https(server, login=b""))
    assert "refused the login" in await outage_of(over_ssh(server, login=other_key.read_bytes()))
    assert "refused the login" in await outage_of(over_ssh(server, login=b""))
    assert "not a private ssh key" in await outage_of(over_ssh(server, login=server.token.encode()))
    assert "not a login for HTTPS" in await outage_of(over_https(server, login=server.deploy_key.encode()))


async def test_logins_work_as_editors_save_them(server):
    head = Head("main", server.commit({}))
    key = server.deploy_key.strip().replace("\n", "\r\n")
    assert await head_of(over_ssh(server, login=key.encode("utf-8-sig"))) == head
    assert await head_of(over_https(server, login=f"ann:{server.token}\r\n".encode())) == head


@pytest.mark.parametrize("over", [over_ssh, over_https])
async def test_one_listing_has_all_branches_and_an_empty_one_is_doubtful(server, over):
    first = server.commit({"compose.yaml": WEB})
    second = server.commit({}, branch="preview/ü")
    server.git("push", "--quiet", "--force", server.repository, "HEAD:refs/tags/preview/tag")
    assert await heads_of(over(server)) == {"main": first, "preview/ü": second}
    server.delete_branch()
    server.delete_branch("preview/ü")
    with pytest.raises(CheckoutError, match="lists no branch"):
        await heads_of(over(server))
